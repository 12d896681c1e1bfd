//! Tests the table of calls. As unit tests, they would compile every handler a second time, which
//! takes minutes.

mod reference_tests;
