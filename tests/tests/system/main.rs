//! System tests that run the real binary as users do. They form one test program, so that shared
//! code is compiled once and long tests run in parallel with short ones.

mod auth;
mod endurance;
mod expensive;

automod::dir!("tests/system");
