//! Tests CSV export and import with unchanged files, single-cell edits and files that a spreadsheet
//! has mangled.

use super::*;
use crate::{SiteFile, to_toml};
use labkeeper_model::site::{AlarmKind, AlarmSpec, Guidance, Levels, Priority, SiteSpec};
use labkeeper_model::{Name, TagPath, Value};
use proptest::option;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::time::Duration;

/// A hand-written site file, with comments and with alarms in both TOML forms.
const SITE: &str = r#"# Ours.
[site]
name = "Lab"

[segments.cryo]

[classes.vital]
latching = true

[devices.bank]
segment = "cryo"
driver = "modbus-tcp"
address = "10.1.0.40:502"

[devices.bank.tags.level]   # by the door
register = "input:0"
type = "f32"
unit = "mbar"
# Agreed on with Ann.
alarms = [
  { name = "high", type = "levels", hi = 30, priority = "high", guidance = "Look." }, # the usual
  { name = "low", type = "lo", limit = 1.0, priority = "low" },
]

[devices.bank.tags.gain]
register = "holding:10"
type = "f32"
access = "rw"
limits = { min = -50.0, max = 50.0 } # of the amplifier
safe = 0.0

[[devices.bank.tags.gain.alarms]]
name = "stuck" # often
type = "discrepancy"
tolerance = 0.5
priority = "medium"

[devices.bank.tags.valve]
register = "coil:0"
type = "bool"

[devices.bank.tags.label]
register = "input:100"
type = "string(8)"
"#;

fn import_csv(kind: CsvKind, csv: &str) -> Result<ImportResult, Vec<String>> {
    let describe = |error: crate::ConfigError| {
        error
            .findings
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
    };
    import((SITE, "site.toml"), kind, (csv.as_bytes(), "s.csv")).map_err(describe)
}

#[test]
fn dash_in_a_unit_cell_means_no_unit() {
    let imported = import_csv(
        CsvKind::Tags,
        "tag,unit\ncryo/bank/level,-\ncryo/bank/gain,-\n",
    )
    .expect("the import succeeds");
    assert!(
        imported
            .after
            .site
            .tags()
            .all(|(_, _, tag)| tag.unit.is_empty()),
        "{}",
        imported.text
    );
}

#[test]
fn range_bounds_are_imported_and_exported() {
    let csv = "tag,over_range_counts,over_range_value_in_unit,under_range_counts,under_range_value_in_unit\n\
        cryo/bank/level,[9999],100,[-1],0.5\n";
    let imported = import_csv(CsvKind::Tags, csv).expect("the import succeeds");
    let site = &imported.after.site;
    assert_eq!(site.devices["bank"].tags["level"].range_bounds().count(), 2);

    let exported = export(site, CsvKind::Tags);
    let again = import_csv(CsvKind::Tags, &exported).expect("the export is valid");
    assert_eq!(&again.after.site, site);
}

#[test]
fn unchanged_export_leaves_the_site_file_identical() {
    let files = [
        SITE,
        include_str!("../../../../deploy/example/site.toml"),
        include_str!("../../../../deploy/demo/site.toml"),
    ];
    for (text, kind) in files
        .into_iter()
        .flat_map(|text| [(text, CsvKind::Alarms), (text, CsvKind::Tags)])
    {
        let site = SiteFile::parse(text, "site.toml").expect("a site").site;
        let csv = export(&site, kind);
        assert!(csv.lines().count() > 2, "{csv}");
        assert_eq!(
            import((text, "site.toml"), kind, (csv.as_bytes(), "s.csv"))
                .expect("the import succeeds")
                .text,
            text
        );
    }
}

#[test]
fn changed_cell_changes_only_its_key() {
    let assert_edit = |kind, csv: &str, old: &str, new: &str| {
        assert!(SITE.contains(old), "{old}");
        assert_eq!(
            import_csv(kind, csv).expect("the import succeeds").text,
            SITE.replacen(old, new, 1),
            "{csv}"
        );
    };
    let alarms = |csv: &str, old: &str, new: &str| assert_edit(CsvKind::Alarms, csv, old, new);
    alarms(
        "tag,alarm,priority\ncryo/bank/level,high,critical\n",
        "priority = \"high\"",
        "priority = \"critical\"",
    );
    alarms(
        "alarm;tag;guidance\nhigh;cryo/bank/level;'-1, then call\n",
        "\"Look.\"",
        "\"-1, then call\"",
    );
    alarms(
        "tag,alarm,tolerance_in_unit\r\ncryo/bank/gain,stuck,2\r\n",
        "tolerance = 0.5",
        "tolerance = 2.0",
    );
    let alias = "tag,alarm,limit_in_unit\ncryo/bank/level,high,31.5\n";
    alarms(
        alias,
        "type = \"levels\", hi = 30, priority = \"high\", guidance = \"Look.\" }",
        "type = \"hi\", priority = \"high\", guidance = \"Look.\" , limit = 31.5 }",
    );
    alarms(
        "tag,alarm,remove\ncryo/bank/level,low,TRUE\n",
        "\n  { name = \"low\", type = \"lo\", limit = 1.0, priority = \"low\" },",
        "",
    );
    let tags = |csv: &str, old: &str, new: &str| assert_edit(CsvKind::Tags, csv, old, new);
    tags(
        "tag,max_in_unit\ncryo/bank/gain,40\ncryo/bank/level,\n",
        "max = 50.0 }",
        "max = 40.0 }",
    );
    tags("tag,safe_in_unit\ncryo/bank/gain,\n", "safe = 0.0\n", "");
    tags(
        "\u{feff}tag\tunit\ncryo/bank/level\t°C\n\t\n",
        "\"mbar\"",
        "\"°C\"",
    );
}

#[test]
fn type_change_rewrites_condition_keys_and_new_alarm_is_appended() {
    let csv = "tag,alarm,type,limit_in_unit,hi_in_unit,hihi_in_unit,after_s,priority,unit\n\
               cryo/bank/level,high,levels,,30,35,,high,mbar\ncryo/bank/level,low,stale,,,,90,low,mbar\n\
               cryo/bank/level,fresh,hihi,40,,,,low,mbar\ncryo/bank/valve,open,changed,,,,,low,\n";
    let imported = import_csv(CsvKind::Alarms, csv).expect("the import succeeds");
    let alarms = |tag: &str| {
        imported
            .after
            .site
            .tag(&TagPath::parse(tag).expect("a tag"))
            .expect("the tag exists")
            .1
            .alarms
            .clone()
    };
    let level = alarms("cryo/bank/level");
    let kinds: Vec<_> = level
        .iter()
        .map(|alarm| (alarm.name.as_str(), alarm.kind.clone()))
        .collect();
    let levels = |hi, hihi| {
        AlarmKind::Levels(Levels {
            hi,
            hihi,
            ..Levels::default()
        })
    };
    let after = Duration::from_secs(90);
    let expected = [
        ("high", levels(Some(30.0), Some(35.0))),
        ("low", AlarmKind::Stale { after }),
        ("fresh", levels(None, Some(40.0))),
    ];
    assert_eq!(kinds, expected);
    assert_eq!(alarms("cryo/bank/valve")[0].kind, AlarmKind::Changed);
    assert!(
        imported.text.contains("# the usual") && imported.text.contains("\n  { name = \"fresh\","),
        "{}",
        imported.text
    );
}

#[test]
fn invalid_cells_are_all_reported_and_nothing_is_imported() {
    let import_errors = |kind, csv: &str| {
        import_csv(kind, csv)
            .map(|imported| imported.text)
            .expect_err(csv)
            .join("\n")
    };
    let cases = [
        (
            "tag,alarm,prioritty\n",
            "s.csv:1: prioritty: unknown column; did you mean \"priority\"?",
        ),
        (
            "tag,alarm,type,type\n",
            "s.csv:1: type: appears twice; keep one of them",
        ),
        (
            "tag,type\n",
            "s.csv:1: alarm: is missing from the first row;",
        ),
        ("", "s.csv:1: tag: is missing"),
        (
            "tag,alarm\ncryo/bank/lavel,high\n",
            "s.csv:2: tag: the site has no tag cryo/bank/lavel; add it first, in the site",
        ),
        ("tag,alarm\ncryo//x,high\n", "s.csv:2: tag: \"cryo//x\": "),
        ("tag,alarm\ncryo/bank/level,\n", "s.csv:2: alarm: \"\": "),
        (
            "tag,alarm\ncryo/bank/level,high\n,\ncryo/bank/level, high\n",
            "s.csv:4: tag: already appears in row 2; keep one of them",
        ),
        (
            "tag;alarm;limit_in_unit\ncryo/bank/level;low;1,500\n",
            "s.csv:2: limit_in_unit: \"1,500\" has a comma; write it like 1000.5",
        ),
        (
            "tag,alarm,limit_in_unit\ncryo/bank/level,low,1,5\n",
            "s.csv:2: has \"5\" in a column without a header; quote text",
        ),
        (
            "tag,alarm,unit\ncryo/bank/level,low,bar\n",
            "s.csv:2: unit: \"bar\" is not the unit of the tag, which is \"mbar\"; leave it",
        ),
        (
            "tag,alarm,remove\ncryo/bank/level,none,true\n",
            "s.csv:2: remove: there is no such alarm; delete the row",
        ),
        (
            "tag,alarm,remove\ncryo/bank/level,low,yes\n",
            "s.csv:2: remove: \"yes\" is neither true nor false;",
        ),
        // Errors from the whole-site validation are also reported at their cells.
        (
            "tag,alarm,limit_in_unit\ncryo/bank/gain,stuck,\ncryo/bank/level,low,\n",
            "s.csv:3: limit_in_unit: is missing; add limit = 30.0",
        ),
        (
            "tag,alarm,class\ncryo/bank/gain,stuck,vitall\n",
            "s.csv:2: class: there is no class \"vitall\"; declare it under [classes]",
        ),
        (
            "tag,alarm,type,remove\ncryo/bank/level,x,hi,\ncryo/bank/level,high,,true\n",
            "s.csv:2: priority: is missing;",
        ),
    ];
    for (csv, expected) in cases {
        let errors = import_errors(CsvKind::Alarms, csv);
        assert!(
            errors.lines().any(|line| line.starts_with(expected)),
            "{csv}\n{errors}\nwithout {expected}"
        );
    }
    let errors = import_errors(
        CsvKind::Alarms,
        "tag,alarm,on_delay_s,deadband_in_unit\ncryo/bank/level,low,1m,x\ncryo/bank/gain,stuck,-1,\n",
    );
    assert_eq!(errors.lines().count(), 3, "all at once: {errors}");
    assert!(
        import_errors(CsvKind::Tags, "tag,min_in_unit\ncryo/bank/gain,60\n")
            .starts_with("s.csv:2: ")
    );
}

#[test]
fn windows_1252_is_read_with_a_warning() {
    let imported = import(
        (SITE, "site.toml"),
        CsvKind::Tags,
        (b"tag,unit\ncryo/bank/level,\xb0C\n", "s.csv"),
    )
    .expect("Windows-1252");
    assert_eq!(imported.text, SITE.replacen("\"mbar\"", "\"°C\"", 1));
    let warning = imported.after.warnings[0].to_string();
    assert!(
        warning.starts_with("s.csv:2: is not UTF-8, and is read as Windows-1252: \"°C\"; "),
        "{warning}"
    );
}

#[test]
fn name_that_differs_only_in_case_gets_a_suggestion() {
    let csv = "tag,alarm,type,limit_in_unit,priority\ncryo/bank/level,HIGH,hi,40,high\n";
    assert_eq!(
        import_csv(CsvKind::Alarms, csv).expect_err("a second alarm"),
        [
            "s.csv:2: alarm: \"HIGH\" differs from an existing alarm only in letter case; did you mean \"high\"?"
        ]
    );
    let imported = import_csv(
        CsvKind::Tags,
        "tag,register,type\ncryo/bank/Level,input:50,f32\n",
    )
    .expect("a new tag");
    assert_eq!(imported.after.warnings[0].remedy, "did you mean \"level\"?");
}

#[test]
fn comma_that_may_separate_thousands_has_a_warning() {
    let imported = import_csv(
        CsvKind::Tags,
        "tag;min_in_unit;max_in_unit\ncryo/bank/gain;\u{2212}0,1;1,100\n",
    )
    .expect("decimal commas");
    assert_eq!(
        imported.text,
        SITE.replacen("min = -50.0, max = 50.0", "min = -0.1, max = 1.1", 1)
    );
    let warnings = imported
        .after
        .warnings
        .iter()
        .filter(|warning| warning.file == "s.csv")
        .map(ToString::to_string);
    let expected = "s.csv:2: max_in_unit: \"1,100\" is read with a decimal comma, like the other numbers in this file; \
                    remove the comma if it separates thousands";
    assert_eq!(warnings.collect::<Vec<_>>(), [expected]);
}

/// The same change, as different programs and users would save it.
#[test]
fn common_csv_dialects_are_accepted() {
    let expected = SITE.replacen("limit = 1.0", "limit = 1.5", 1);
    let files = [
        "tag,alarm,limit_in_unit\ncryo/bank/level,low,1.5\n",
        "tag;alarm;limit_in_unit\r\ncryo/bank/level;low;1,5\r\n",
        "sep=;\r\ntag;alarm;limit_in_unit\r\ncryo/bank/level;low;1,5\r\n",
        "tag\talarm\tlimit_in_unit\ncryo/bank/level\tlow\t1,5\n",
        "Tag, ALARM, Limit in unit\ncryo/bank/level, low, 1.5\n",
        "Alarms of the cryostat,,\n,,\nby Ann,,\ntag,alarm,limit_in_unit\n,,\ncryo/bank/level,low,1.5\n",
        "tag,alarm,limit_in_unit,,\ncryo/bank/level,low,1.5,ask Ann,\n",
        "tag,alarm,Remarks,limit_in_unit\ncryo/bank/level,low,\"ask Ann, or Bob\",1.5\n",
        "tag,alarm,limit_in_unit\rcryo/bank/level,low,\"1,5\"\r",
    ];
    for csv in files {
        let imported = import_csv(CsvKind::Alarms, csv)
            .map_err(|errors| errors.join("\n"))
            .expect(csv);
        assert_eq!(imported.text, expected, "{csv}");
        let remarks = "s.csv:1: Remarks: is not a known column; the column is ignored";
        let warnings: Vec<_> = imported
            .after
            .warnings
            .iter()
            .map(ToString::to_string)
            .collect();
        assert_eq!(
            warnings.contains(&remarks.to_owned()),
            csv.contains("Remarks"),
            "{warnings:?}"
        );
    }
    let utf16: Vec<u8> = format!("\u{feff}{}", files[3])
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    assert_eq!(
        import((SITE, "site.toml"), CsvKind::Alarms, (&utf16, "s.csv"))
            .expect("the import succeeds")
            .text,
        expected
    );
    // The second half of a number in a column without a header must not be mistaken for a remark.
    let cut = import_csv(
        CsvKind::Alarms,
        "tag,alarm,limit_in_unit,\ncryo/bank/level,low,1,5\n",
    )
    .map(|imported| imported.text)
    .expect_err("the number is ambiguous");
    assert!(
        cut[0].starts_with("s.csv:2: has \"5\" in a column without a header"),
        "{cut:?}"
    );
}

#[test]
fn new_row_in_tags_file_creates_a_tag() {
    let csv = "tag,register,type,unit,max_in_unit,min_in_unit,access,safe_in_unit\ncryo/bank/bias,holding:20,f32,V,5,-5,rw,0\n";
    let imported = import_csv(CsvKind::Tags, csv).expect("the import succeeds");
    let after = "type = \"string(8)\"\n";
    let new = "\n[devices.bank.tags.bias]\nregister = \"holding:20\"\ntype = \"f32\"\naccess = \"rw\"\nunit = \"V\"\n\
               limits = { min = -5.0, max = 5.0 }\nsafe = 0.0\n";
    assert_eq!(
        imported.text,
        SITE.replacen(after, &format!("{after}{new}"), 1)
    );
    let import_errors = |csv: &str| {
        import_csv(CsvKind::Tags, csv)
            .map(|imported| imported.text)
            .expect_err(csv)
            .join("\n")
    };
    let cases = [
        (
            "tag,unit\ncryo/bank/lavel,V\n",
            "s.csv:2: tag: the site has no tag cryo/bank/lavel, and a new one needs a register and a type;",
        ),
        (
            "tag,register,type\ncryo/bnak/x,input:9,f32\n",
            "s.csv:2: tag: the site has no device cryo/bnak; add it",
        ),
        (
            "tag,register,type\nhall/bank/x,input:9,f32\n",
            "s.csv:2: tag: the site has no device hall/bank; add it",
        ),
        (
            "tag,register,type\ncryo/bank/x,40001,f32\n",
            "s.csv:2: register: \"40001\" is not a register; write \"holding:0\"",
        ),
    ];
    for (csv, expected) in cases {
        assert!(
            import_errors(csv).starts_with(expected),
            "{csv}\n{}",
            import_errors(csv)
        );
    }
}

/// Importing the tags into a device that has none recreates them completely.
#[test]
fn tags_export_contains_everything_to_recreate_the_tags() {
    let mut site = SiteFile::parse(SITE, "site.toml").expect("a site").site;
    let bank = site.devices.get_mut("bank").expect("the device");
    bank.tags.values_mut().for_each(|tag| tag.alarms.clear());
    let csv = resave_with_semicolons(&export(&site, CsvKind::Tags));
    let mut bare = site.clone();
    bare.devices
        .get_mut("bank")
        .expect("the device")
        .tags
        .clear();
    let inline = "[site]\nname = \"Lab\"\n[segments.cryo]\n[classes.vital]\nlatching = true\n[devices]\n\
                   bank = { segment = \"cryo\", driver = \"modbus-tcp\", address = \"10.1.0.40:502\" }\n";
    for text in [to_toml(&bare), inline.to_owned()] {
        let imported = import(
            (&text, "site.toml"),
            CsvKind::Tags,
            (csv.as_bytes(), "s.csv"),
        )
        .expect("the import succeeds");
        assert_eq!(imported.after.site, site, "{}", imported.text);
    }
}

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn any_text() -> impl Strategy<Value = String> {
    prop_oneof![2 => Just(String::new()), 3 => "[-=+@'\" a-z][a-z0-9,;'\"é° =\\\\]{0,12}"]
}

fn any_duration() -> impl Strategy<Value = Duration> {
    // Delays are limited to one day.
    (1_000_u64..86_400_000).prop_map(Duration::from_millis)
}

fn any_kind(tag: &'static str) -> impl Strategy<Value = AlarmKind> {
    let kinds_for_any_type = prop_oneof![
        Just(AlarmKind::Changed),
        any_duration().prop_map(|after| AlarmKind::Stale { after }),
        Just(AlarmKind::Expression {
            source: "-cryo/bank/level < 2".into()
        }),
        (any::<bool>(), -4_000_i16..4_000, "[-=+'a-z]{1,7}").prop_map(
            move |(flag, number, text)| AlarmKind::Equals {
                value: match tag {
                    "valve" => Value::Bool(flag),
                    "label" => Value::Text(text),
                    _ => Value::F64(f64::from(number) / 128.0),
                }
            }
        ),
    ];
    let is_number = matches!(tag, "level" | "gain");
    // Stay within the limits of the `gain` tag.
    let levels = (-20.0..20.0_f64, 1_u8..16).prop_map(|(lo, mask)| {
        let limit = |bit: u8, limit: f64| (mask & bit != 0).then_some(limit);
        AlarmKind::Levels(Levels {
            lolo: limit(1, lo - 20.0),
            lo: limit(2, lo),
            hi: limit(4, lo + 4.0),
            hihi: limit(8, lo + 5.5),
        })
    });
    let other = TagPath::parse(if tag == "gain" {
        "cryo/bank/level"
    } else {
        "cryo/bank/gain"
    })
    .expect("a tag");
    // Only a writable tag has a setpoint to deviate from.
    let setpoint_if_writable = if tag == "gain" {
        None
    } else {
        Some(other.clone())
    };
    let from = prop_oneof![Just(Some(other)), Just(setpoint_if_writable)];
    let numeric_kinds = prop_oneof![
        levels,
        (0.1..9.0_f64, from).prop_map(|(limit, from)| AlarmKind::Deviation { from, limit }),
        (0.1..9.0_f64, any_duration()).prop_map(|(per_s, over)| AlarmKind::Rate { per_s, over }),
    ];
    if is_number {
        prop_oneof![kinds_for_any_type, numeric_kinds].boxed()
    } else {
        kinds_for_any_type.boxed()
    }
}

fn any_alarm(tag: &'static str) -> impl Strategy<Value = AlarmSpec> {
    let times = (
        option::of(any_duration()),
        option::of(any_duration()),
        option::of((60_u64..86_400).prop_map(Duration::from_secs)),
        option::of(any_duration()),
    );
    let options = (
        0..Priority::ALL.len(),
        option::of(Just(name("vital"))),
        option::of(Just("not cryo/bank/valve".to_owned())),
    );
    (
        any_kind(tag),
        prop_oneof![Just(0.0), 0.01..0.9_f64],
        times,
        options,
        (any_text(), any_text(), any_text()),
    )
        .prop_map(
            |(
                kind,
                deadband,
                (on_delay, off_delay, re_alarm, response_time),
                (priority, class, suppress_when),
                (action, consequence, link),
            )| {
                AlarmSpec {
                    name: name("a"),
                    kind,
                    deadband,
                    on_delay: on_delay.unwrap_or_default(),
                    off_delay: off_delay.unwrap_or_default(),
                    priority: Priority::ALL[priority].0,
                    class,
                    guidance: Guidance {
                        action,
                        consequence,
                        response_time,
                        link,
                    },
                    re_alarm,
                    suppress_when,
                }
            },
        )
}

/// Generates the site with three random alarms per tag. The alarms always have the same names.
fn any_site() -> impl Strategy<Value = SiteSpec> {
    let alarms_for_tag = |tag| proptest::collection::vec(any_alarm(tag), 3);
    (
        alarms_for_tag("level"),
        alarms_for_tag("gain"),
        alarms_for_tag("valve"),
        alarms_for_tag("label"),
    )
        .prop_map(|(level, gain, valve, label)| {
            let mut site = SiteFile::parse(SITE, "site.toml").expect("a site").site;
            let bank = site.devices.get_mut("bank").expect("the device");
            for (tag, alarms) in [
                ("level", level),
                ("gain", gain),
                ("valve", valve),
                ("label", label),
            ] {
                let named = alarms
                    .into_iter()
                    .zip(["a", "b", "c"])
                    .map(|(alarm, n)| AlarmSpec {
                        name: name(n),
                        ..alarm
                    });
                bank.tags.get_mut(tag).expect("the tag").alarms = named.collect();
            }
            site
        })
}

/// Rewrites a CSV file as a spreadsheet in another locale would save it, with semicolons, CRLF and
/// a BOM.
fn resave_with_semicolons(csv: &str) -> String {
    let mut writer = csv::WriterBuilder::new()
        .delimiter(b';')
        .terminator(csv::Terminator::CRLF)
        .from_writer(vec![]);
    let mut reader = csv::ReaderBuilder::new()
        .has_headers(false)
        .from_reader(csv.trim_start_matches('\u{feff}').as_bytes());
    reader.records().for_each(|record| {
        writer
            .write_record(&record.expect("a row"))
            .expect("written")
    });
    format!(
        "\u{feff}{}",
        String::from_utf8(writer.into_inner().expect("written")).expect("text")
    )
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::with_cases(64) })]

    /// Importing one site's alarms into another makes the sites equal. Importing them again leaves
    /// the text unchanged.
    #[test]
    fn alarms_export_contains_everything_to_recreate_the_alarms(one in any_site(), other in any_site()) {
        let text = to_toml(&one);
let csv = resave_with_semicolons(&export(&other, CsvKind::Alarms));
        let imported = import((&text, "site.toml"), CsvKind::Alarms, (csv.as_bytes(), "s.csv"));
        let imported = imported.map_err(|error| TestCaseError::fail(error.to_string()))?;
        prop_assert_eq!(&imported.after.site, &other);
        let again = import((&imported.text, "site.toml"), CsvKind::Alarms, (csv.as_bytes(), "s.csv")).expect("the first import succeeded");
        prop_assert_eq!(again.text, imported.text);
    }
}
