//! The fuzz target for Labkeeper's own codecs of EPICS and SECoP.

#![no_main]

#[path = "../../drivers/src/secop/datainfo.rs"]
mod datainfo;
#[path = "../../drivers/epics/tests/untrusted_input/exercise.rs"]
mod epics;
#[path = "../../drivers/src/secop/message.rs"]
mod message;

/// Takes the line's JSON as a pair of a type and a value, and its specifier as a pointer into both.
fn secop(line: &[u8]) -> Option<()> {
    let message = message::Message::parse(line)?;
    message::is_identity(&message.action);
    let pair: serde_json::Value = serde_json::from_str(&message.data).ok()?;
    let info = datainfo::DataInfo(&pair[0]).at(&message.specifier)?;
    let _ = (info.value_type(), info.range());
    let sent =
        message::ascii_json(&info.encode(info.decode(pair[1].pointer(&message.specifier)?)?));
    assert!(
        sent.is_ascii()
            && !sent.contains('\n')
            && serde_json::from_str::<serde_json::Value>(&sent).is_ok()
    );
    Some(())
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    epics::exercise(input);
    secop(input);
});
