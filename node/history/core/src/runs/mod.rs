//! The data of runs: tables of rows, and the files that hold them.

pub mod csv;
pub mod files;
pub mod table;
