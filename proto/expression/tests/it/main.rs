//! Tests the expression language through its public interface.

mod computed;
mod evaluation;
mod site;
mod totality;
