//! The fuzz target for Labkeeper's own codecs of EPICS and SECoP.

#![no_main]

#[path = "../../drivers/epics/tests/untrusted_input/exercise.rs"]
mod epics;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    epics::exercise(input);
});
