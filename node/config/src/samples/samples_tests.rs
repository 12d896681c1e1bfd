use super::series::NO_VALUE;
use super::*;
use jiff::tz::TimeZone;
use labkeeper_model::site::{Limits, NoValueCodes, TagSpec, ValueType};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::sync::LazyLock;

const A: &str = "cryo/chiller-1/outlet";
const B: &str = "cryo/pump-1/pressure";

fn tag(text: &str) -> TagPath {
    TagPath::parse(text).expect("a tag")
}

const NO_OPTIONS: SamplesFormat = SamplesFormat::new(OptionHints::COMMAND_LINE);

/// Maps the columns "Temp" and "Druck" to tags, and sets UTC and the Unix epoch.
fn format() -> SamplesFormat {
    let columns = [("Temp".to_owned(), tag(A)), ("Druck".to_owned(), tag(B))].into();
    SamplesFormat {
        columns,
        zone: Some(Zone::UTC),
        epoch: Some(Epoch::Unix),
        ..NO_OPTIONS
    }
}

/// Looks up a tag in a site that has only two temperatures, a pressure and a string tag.
fn lookup(tag: &TagPath) -> Option<ConfiguredTag<'static>> {
    static TAGS: LazyLock<[(&str, TagSpec); 4]> = LazyLock::new(|| {
        let in_unit = |unit: &str| TagSpec {
            unit: unit.to_owned(),
            ..TagSpec::default()
        };
        let valid = Some(Limits {
            min: -50.0,
            max: 60.0,
        });
        let air = TagSpec {
            value_type: ValueType::I16,
            scale: 0.1,
            invalid: NoValueCodes::Codes(vec![-7999.0]),
            valid,
            ..in_unit("degC")
        };
        let state = TagSpec {
            value_type: ValueType::Text(8),
            ..in_unit("")
        };
        [
            ("outlet", in_unit("degC")),
            ("pressure", in_unit("mbar")),
            ("air", air),
            ("state", state),
        ]
    });
    TAGS.iter()
        .find(|(name, _)| *name == tag.tag())
        .map(|(_, spec)| ConfiguredTag {
            tag: tag.clone(),
            spec,
        })
}

/// The tag, second of the hour, value and quality of each sample.
type ParsedSamples = Vec<(String, i64, Option<f64>, &'static str)>;

fn read_with(csv: &[u8], format: &SamplesFormat) -> Result<ParsedSamples, String> {
    let samples =
        parse_samples(csv, "log.csv", format, lookup).map_err(|error| error.to_string())?;
    let rows = |(tag, run): &(SeriesName, SampleRun)| {
        let tag = tag.to_string();
        let rows = run.rows.clone();
        (0..rows.len()).map(move |row| {
            let value = Some(rows.value[row]).filter(|value| value.is_finite());
            (
                tag.clone(),
                rows.time_ms[row] / 1_000 % 3_600,
                value,
                rows.quality_byte[row].quality().as_str(),
            )
        })
    };
    Ok(samples.tags.iter().flat_map(rows).collect())
}

fn read(csv: &str) -> Result<ParsedSamples, String> {
    read_with(csv.as_bytes(), &format())
}

fn good(rows: &[(&str, i64, f64)]) -> ParsedSamples {
    rows.iter()
        .map(|(tag, second, value)| ((*tag).to_owned(), *second, Some(*value), "good"))
        .collect()
}

#[test]
fn tag_names_match_case_insensitively_unless_ambiguous() {
    let tags = [
        ("outlet", ""),
        ("Pa", ""),
        ("pA", ""),
        ("flow", "was = [\"cryo/chiller-1/FLOW\"]"),
    ];
    let tags = tags.map(|(name, more)| {
        format!("[devices.chiller-1.tags.{name}]\nregister = \"input:0\"\ntype = \"u16\"\n{more}\n")
    });
    let device = "[devices.chiller-1]\nsegment = \"cryo\"\ndriver = \"modbus-tcp\"\naddress = \"127.0.0.1:502\"";
    let site = format!(
        "[site]\nname = \"Lab\"\n[segments.cryo]\n{device}\n{}",
        tags.concat()
    );
    let site = crate::SiteFile::parse(&site, "site.toml")
        .expect("a site")
        .site;
    let names = |csv: &str| {
        let read = parse_samples(csv.as_bytes(), "log.csv", &NO_OPTIONS, tag_lookup(&site))
            .map_err(|error| error.to_string())?;
        Ok::<_, String>(
            read.tags
                .iter()
                .map(|(tag, _)| tag.to_string())
                .collect::<Vec<_>>()
                .join(" "),
        )
    };
    assert_eq!(
        names("TIME,CRYO/CHILLER-1/OUTLET\n1767175200,1\n").as_deref(),
        Ok(A)
    );
    assert_eq!(
        names("tag,time,value\nCryo/Chiller-1/Outlet,1767175200,1\n").as_deref(),
        Ok(A)
    );
    for unchanged in [
        "cryo/chiller-1/pA",
        "cryo/chiller-1/PA",
        "cryo/chiller-1/FLOW",
    ] {
        assert_eq!(
            names(&format!("time,{unchanged}\n1767175200,1\n")).as_deref(),
            Ok(unchanged)
        );
    }
    let duplicate_error = names(&format!("time,{A},CRYO/CHILLER-1/OUTLET\n1767175200,1,2\n"))
        .expect_err("one of them would be lost");
    assert!(
        duplicate_error.contains("has two columns"),
        "{duplicate_error}"
    );
}

#[test]
fn wide_format_is_parsed_in_common_dialects() {
    let expected = Ok(good(&[
        (A, 0, 20.5),
        (A, 10, 21.0),
        (B, 0, 1013.0),
        (B, 10, 1012.5),
    ]));
    let plain = "time,Temp,Druck\n2025-12-31 10:00:00,20.5,1013\n2025-12-31 10:00:10,21,1012.5\n";
    assert_eq!(read(plain), expected);
    let german = "sep=;\nLogger 3;;\n;;\nDatum;Uhrzeit;Temp;Druck\r\n31.12.2025;10:00:00;20,5;1013\r\n31.12.2025;10:00:10;21;1012,5\r\n\r\n";
    assert_eq!(read(german), expected);
    let with_units = plain.replace("Druck\n", "Druck\n,\u{b0}C,mbar\n");
    assert_eq!(read(&with_units), expected);
    let spaced = "Time (UTC), TEMP, druck\n1767175200, 20.5, 1013\n1767175210, 21, 1012.5\n";
    assert_eq!(
        read_with(
            spaced.as_bytes(),
            &SamplesFormat {
                zone: None,
                ..format()
            }
        ),
        expected
    );
    let latin = plain
        .replace("time", "Zeit")
        .replace("Druck\n", "Druck,T\u{1}C\n")
        .replace('\u{1}', "\u{b0}");
    assert_eq!(
        read_with(&windows_1252(&latin), &format()),
        expected,
        "a degree sign in a Windows-1252 header"
    );
    let tag_headers = format!("time,{A},{B}\n1767175200,20.5,1013\n1767175210,21,1012.5\n");
    assert_eq!(read_with(tag_headers.as_bytes(), &NO_OPTIONS), expected);
    let in_units = tag_headers
        .replacen(A, &format!("{A} [degC]"), 1)
        .replace(B, &format!("{B} (mbar)"));
    assert_eq!(read_with(in_units.as_bytes(), &NO_OPTIONS), expected);
}

/// Encodes Latin-1 text as Windows-1252, as spreadsheets do when they save without a BOM.
fn windows_1252(csv: &str) -> Vec<u8> {
    csv.chars()
        .map(|c| u8::try_from(u32::from(c)).expect("a byte"))
        .collect()
}

#[test]
fn unit_mismatch_is_rejected() {
    for (headers, expected) in [
        (
            "time,Temp [K],Druck\n",
            "log.csv:1: Temp [K]: is in K, but cryo/chiller-1/outlet is in degC; subtract 273.15 from its values",
        ),
        (
            "time,Temp,Druck\n,K,mbar\n",
            "log.csv:2: Temp: is in K, but cryo/chiller-1/outlet is in degC",
        ),
        (
            "time,Temp,Druck\n,\u{b0}C,bar\n",
            "log.csv:2: Druck: is in bar, but cryo/pump-1/pressure is in mbar; multiply its values by 1000",
        ),
    ] {
        let columns = [("Temp", A), ("Temp [K]", A), ("Druck", B)]
            .into_iter()
            .filter(|(header, _)| headers.contains(&format!("{header},")) || *header == "Druck");
        let format = SamplesFormat {
            columns: columns
                .map(|(header, name)| (header.to_owned(), tag(name)))
                .collect(),
            ..format()
        };
        let csv = format!("{headers}2025-12-31 10:00:00,20.5,1013\n");
        for csv in [csv.clone().into_bytes(), windows_1252(&csv)] {
            let error = read_with(&csv, &format).expect_err(expected);
            assert!(
                error.contains(expected) && error.lines().count() == 1,
                "{error}"
            );
        }
    }
    let rows = |unit| {
        format!(
            "tag,time,value,unit\n{A},2025-12-31T10:00:00Z,20.5,{unit}\n{A},2025-12-31T10:00:10Z,21,{unit}\n"
        )
    };
    let error = read(&rows("K")).expect_err("kelvins");
    assert!(
        error.contains("log.csv:2: unit: is in K, but cryo/chiller-1/outlet is in degC")
            && error.lines().count() == 1,
        "{error}"
    );
    assert_eq!(
        read_with(&windows_1252(&rows("\u{b0}C")), &format()),
        Ok(good(&[(A, 0, 20.5), (A, 10, 21.0)]))
    );
}

#[test]
fn column_matches_without_its_unit_if_unambiguous() {
    let csv = |other| format!("time,Temp [degC],Druck{other}\n2025-12-31 10:00:00,20.5,1013,1\n");
    assert_eq!(
        read(&csv(",Temp 2 [degC]")),
        Ok(good(&[(A, 0, 20.5), (B, 0, 1013.0)]))
    );
    let error = read(&csv(",Temp [V]")).expect_err("two columns match");
    assert!(
        error.contains(
            "Temp: is not a column of this file; it has \"Temp [degC]\", \"Druck\", \"Temp [V]\""
        ),
        "{error}"
    );
}

#[test]
fn windows_1252_is_read_with_a_warning() {
    let csv = |units, value| {
        format!(
            "Zeit;Temp;Druck;Ort\n;{units};mbar;\n2025-12-31 10:00:00;20,5;{value};K\u{fc}che\n"
        )
    };
    assert_eq!(
        read_with(&windows_1252(&csv("\u{b0}C", "1013")), &format()),
        Ok(good(&[(A, 0, 20.5), (B, 0, 1013.0)]))
    );
    let error =
        read_with(&windows_1252(&csv("\u{b0}C", "\u{b1}5")), &format()).expect_err("not a number");
    assert!(error.contains("\"\u{b1}5\" is not a number"), "{error}");
    let text = windows_1252("time,cryo/pump-1/state\n1767175200,K\u{fc}hlen\n");
    let read = parse_samples(&text, "log.csv", &NO_OPTIONS, lookup).expect("samples");
    assert_eq!(read.tags[0].1.rows.text[&0], "K\u{fc}hlen");
    assert!(
        read.warnings[0]
            .message
            .ends_with("Windows-1252: \"K\u{fc}hlen\""),
        "{:?}",
        read.warnings
    );
}

#[test]
fn time_column_is_detected_or_named_explicitly() {
    let expected = Ok(good(&[(A, 0, 20.5), (B, 0, 1013.0)]));
    for header in ["Datum/Zeit", "Datum / Zeit", "Date_Time", "Horodatage"] {
        assert_eq!(
            read(&format!(
                "Logger 3\n{header};Temp;Druck\n2025-12-31 10:00:00;20,5;1013\n"
            )),
            expected,
            "{header}"
        );
    }
    let named = |time: &[&str]| SamplesFormat {
        time: time.iter().map(|header| (*header).to_owned()).collect(),
        ..format()
    };
    let csv = "Logger 3\nTag;Uhr;Temp;Druck\n2025-12-31;10:00:00;20,5;1013\n";
    assert_eq!(read_with(csv.as_bytes(), &named(&["Tag", "uhr"])), expected);
    assert_eq!(
        read_with(
            csv.replace("Tag;Uhr;", "Uhr;")
                .replace("31;", "31 ")
                .as_bytes(),
            &named(&["Uhr"])
        ),
        expected
    );
    let errors = [
        read(csv),
        read_with(csv.as_bytes(), &named(&["Tag", "Stunde"])),
    ]
    .map(|read| read.expect_err("no time"));
    assert!(
        errors[0].contains("has no column \"time\"") && errors[0].contains("--time '"),
        "{}",
        errors[0]
    );
    assert!(
        errors[1].contains("has no column \"Tag\" and \"Stunde\""),
        "{}",
        errors[1]
    );
}

#[test]
fn missing_time_zone_or_date_order_is_reported_once() {
    let csv = |time: &str| format!("time,Temp,Druck\n{}", format!("{time},1,2\n").repeat(3));
    for (time, format, expected) in [
        (
            "2025-12-31 10:00",
            SamplesFormat {
                zone: None,
                ..format()
            },
            "has no time zone; specify the zone: --zone Europe/Berlin",
        ),
        (
            "01/02/2025 10:00",
            format(),
            "may be 2025-02-01 or 2025-01-02, and no other date in the file shows which; specify the date order: --dates day",
        ),
    ] {
        for skip_invalid in [false, true] {
            let error = read_with(
                csv(time).as_bytes(),
                &SamplesFormat {
                    skip_invalid,
                    ..format.clone()
                },
            )
            .expect_err(expected);
            assert!(
                error.contains(expected) && error.lines().count() == 1,
                "{error}"
            );
        }
    }
}

#[test]
fn exported_history_can_be_imported() {
    let csv = format!(
        "tag,time,value,unit,min,max,quality\n{A},2025-12-31T10:00:00.000Z,20.5,degC,,,good\n{A},2025-12-31T10:00:05.000Z,,degC,,,bad:timeout\n\
         cryo/pump-1/state,2025-12-31T10:00:07.000Z,'=idle,,,,good\n"
    );
    let read = parse_samples(csv.as_bytes(), "log.csv", &NO_OPTIONS, lookup).expect("samples");
    let [(_, outlet), (state, idle)] = &read.tags[..] else {
        panic!("{read:?}")
    };
    assert_eq!(
        (
            outlet.unit.as_str(),
            outlet.rows.value[0],
            outlet.rows.quality_byte[1].quality().as_str()
        ),
        ("degC", 20.5, "bad:timeout")
    );
    assert_eq!(
        (state.tag.tag(), idle.rows.text[&0].as_str()),
        ("state", "=idle")
    );
    let setpoints = format!(
        "tag,time,value,unit,min,max,quality\n{A}@setpoint,2025-12-31T10:00:00.000Z,21,degC,,,good\n"
    );
    assert_eq!(
        read_with(setpoints.as_bytes(), &NO_OPTIONS),
        Ok(vec![(format!("{A}@setpoint"), 0, Some(21.0), "good")])
    );
    let aggregates = format!(
        "tag,time,value,unit,min,max,quality\n{A},2025-12-31T10:00:00.000Z,20.5,degC,20,21,good\n"
    );
    assert!(
        read_with(aggregates.as_bytes(), &format())
            .expect_err("means")
            .contains("is the mean of an interval")
    );
}

#[test]
fn missing_value_markers_become_bad_quality_samples() {
    let read = read("time,Temp,Druck\n2025-12-31 10:00:00,NaN,5\n2025-12-31 10:00:10,,#N/A\n")
        .expect("samples");
    let none = |tag: &str, second| (tag.to_owned(), second, None, NO_VALUE);
    assert_eq!(
        read,
        [
            none(A, 0),
            (B.to_owned(), 0, Some(5.0), "good"),
            none(B, 10)
        ]
    );
}

#[test]
fn errors_are_reported_with_their_row() {
    let rows = |rows: &str| {
        read(&format!(
            "time,Temp,Druck\n2025-12-31 10:00:00,1,2\n{rows}\n"
        ))
        .expect_err("the file is invalid")
    };
    for (row, expected) in [
        (
            "soon,1,2",
            "log.csv:3: time: \"soon\" is not a valid time; write it like 2025-12-31 23:59:59",
        ),
        (
            "2025-12-31 10:00:10,warm,2",
            "log.csv:3: Temp: \"warm\" is not a number",
        ),
        ("2025-12-31 10:00:10,20,5,2", "in a column without a header"),
        ("01/02/2025 10:00:00,1,2", "may be 2025-02-01 or 2025-01-02"),
    ] {
        assert!(rows(row).contains(expected), "{row}: {}", rows(row));
    }
    for (csv, expected) in [
        (
            "time,Temp\n1767175200,5\n",
            "Druck: is not a column of this file; it has \"Temp\"",
        ),
        ("Temp,Druck\n1,2\n", "has no column \"time\""),
        ("", "has no column \"time\""),
    ] {
        assert!(
            read(csv)
                .expect_err("the file is invalid")
                .contains(expected),
            "{csv}: {:?}",
            read(csv)
        );
    }
    let unnamed = read_with(b"time,Temp\n1767175200,5\n", &NO_OPTIONS).expect_err("no tags");
    assert!(
        unnamed.contains("no column is mapped to a tag: \"Temp\""),
        "{unnamed}"
    );
    let many = format!("time,Temp,Druck\n{}", "soon,1,2\n".repeat(1_000));
    assert_eq!(
        read(&many)
            .expect_err("the file is invalid")
            .lines()
            .count(),
        REPORTED_ROWS_MAX
    );
}

#[test]
fn truncated_last_row_is_skipped_and_other_rows_only_on_request() {
    let truncated = "time,Temp,Druck\n2025-12-31 10:00:00,1,2\n2025-12-3";
    assert_eq!(
        read(&format!("{truncated},1")),
        Ok(good(&[(A, 0, 1.0), (B, 0, 2.0)]))
    );
    let broken = "time,Temp,Druck\nsoon,1,2\n2025-12-31 10:00:00,1,2\n";
    assert!(read(broken).is_err());
    assert_eq!(
        read_with(
            broken.as_bytes(),
            &SamplesFormat {
                skip_invalid: true,
                ..format()
            }
        ),
        Ok(good(&[(A, 0, 1.0), (B, 0, 2.0)]))
    );
}

/// 2025-12-31 10:00:00 UTC, in Unix milliseconds.
const TEN_O_CLOCK: i64 = 1_767_175_200_000;
/// The end of daylight saving time in central Europe, 2025-10-26 01:00:00 UTC, in Unix
/// milliseconds.
const END_OF_DST: i64 = 1_761_440_400_000;

/// Maps one column to the temperature tag, and sets the time zone to UTC.
fn one_column(name: &str) -> SamplesFormat {
    SamplesFormat {
        columns: [(name.to_owned(), tag(A))].into(),
        ..format()
    }
}

/// Returns the samples of the first tag. Each has its time in milliseconds since `origin_ms`, and
/// its value.
fn read_timed_values(
    csv: &str,
    format: &SamplesFormat,
    origin_ms: i64,
) -> Result<Vec<(i64, f64)>, String> {
    let samples = parse_samples(csv.as_bytes(), "log.csv", format, lookup)
        .map_err(|error| error.to_string())?;
    let rows = &samples.tags[0].1.rows;
    Ok(rows
        .time_ms
        .iter()
        .map(|time_ms| time_ms - origin_ms)
        .zip(rows.value.iter().copied())
        .collect())
}

fn warnings(csv: &str, format: &SamplesFormat) -> String {
    let warnings = parse_samples(csv.as_bytes(), "log.csv", format, lookup)
        .expect(csv)
        .warnings;
    warnings
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join("\n")
}

#[test]
fn zone_and_unit_in_a_header_are_used() {
    let hobo = |unit: &str| {
        format!(
            "\"Plot Title: Room\"\n\"#\",\"Date Time, GMT-07:00\",\"Temp, {unit} (LGR S/N: 1, SEN S/N: 1)\"\n1,12/31/25 03:00:00 AM,20.5\n"
        )
    };
    let no_zone = |name| SamplesFormat {
        zone: None,
        ..one_column(name)
    };
    assert_eq!(
        read_timed_values(&hobo("\u{b0}C"), &no_zone("Temp"), TEN_O_CLOCK),
        Ok(vec![(0, 20.5)])
    );
    let error =
        read_timed_values(&hobo("\u{b0}F"), &no_zone("Temp"), TEN_O_CLOCK).expect_err("Fahrenheit");
    assert!(
        error.contains("is in \u{b0}F, but cryo/chiller-1/outlet is in degC"),
        "{error}"
    );
    assert_eq!(
        read_timed_values(
            "time,T\nUTC+1,degC\n2025-12-31 11:00,5\n",
            &no_zone("T"),
            TEN_O_CLOCK
        ),
        Ok(vec![(0, 5.0)])
    );
    assert_eq!(
        read_timed_values(&hobo("C"), &one_column("Temp"), TEN_O_CLOCK),
        Ok(vec![(-7 * 3_600_000, 20.5)]),
        "the option wins"
    );
    assert!(
        warnings(&hobo("C"), &one_column("Temp")).contains("the header names another time zone")
    );
    assert!(
        read_timed_values("time,T_degF\n1767175200,68\n", &one_column("T_degF"), 0)
            .expect_err("Fahrenheit")
            .contains("is in degF")
    );
    assert!(
        warnings("time,T_F\n1767175200,68\n", &one_column("T_F"))
            .contains("if F is its unit, it is in F, but")
    );
}

#[test]
fn other_unit_in_a_header_is_rejected_unless_it_may_name_a_channel() {
    let csv = |header: &str| format!("time,\"{header}\"\n1767175200,20\n");
    for header in [
        "T/K",
        "T / K",
        "T/mK",
        "T (K) inner",
        "T, K",
        "T, *F (S/N: 1)",
        "T-degF",
        "T_deg_F",
        "T DEG F",
        "Room C degF",
    ] {
        let error =
            read_timed_values(&csv(header), &one_column("2"), TEN_O_CLOCK).expect_err(header);
        assert!(
            error.contains("but cryo/chiller-1/outlet is in degC"),
            "{error}"
        );
    }
    for header in ["Sensor, A", "A/C inlet", "T/degC", "Room F degC"] {
        assert_eq!(
            read_timed_values(&csv(header), &one_column("2"), TEN_O_CLOCK),
            Ok(vec![(0, 20.0)]),
            "{header}"
        );
    }
    let error = read_timed_values(&csv("T (degrees)"), &one_column("2"), 0).expect_err("no scale");
    assert!(error.contains("confirm the real unit"), "{error}");
    assert!(warnings(&csv("Sensor, A"), &one_column("2")).contains("if A is its unit"));
}

#[test]
fn toa5_file_is_read_with_the_tags_invalid_codes_and_valid_range() {
    const AIR: &str = "cryo/mast/air";
    let toa5 = |unit: &str| {
        let rows = ["21.5", "\"NAN\"", "-799.9", "75"]
            .iter()
            .zip(0..)
            .map(|(value, n)| format!("\"2025-12-31 10:00:0{n}\",{n},{value},5\r\n"));
        let headers =
            "\"TOA5\",\"Mast\",\"CR1000X\",\"1\"\r\n\"TIMESTAMP\",\"RECORD\",\"Air\",\"Sun\"\r\n";
        format!(
            "{headers}\"TS\",\"RN\",\"{unit}\",\"W/m^2\"\r\n\"\",\"\",\"Avg\",\"Avg\"\r\n{}",
            rows.collect::<Vec<_>>().concat()
        )
    };
    let format = SamplesFormat {
        columns: [("Air".to_owned(), tag(AIR))].into(),
        ..format()
    };
    let expected = [
        (0, Some(21.5), "good"),
        (1, None, NO_VALUE),
        (2, None, "bad:no_value"),
        (3, Some(75.0), "uncertain:out_of_range"),
    ];
    let expected = expected
        .map(|(second, value, quality)| (AIR.to_owned(), second, value, quality))
        .to_vec();
    assert_eq!(read_with(toa5("Deg C").as_bytes(), &format), Ok(expected));
    let error = read_with(
        toa5("K").as_bytes(),
        &SamplesFormat {
            skip_invalid: true,
            ..format
        },
    )
    .expect_err("kelvins");
    assert!(error.contains("log.csv:3: Air: is in K"), "{error}");
}

#[test]
fn columns_can_be_named_by_number() {
    let format = SamplesFormat {
        time: vec!["1".into(), "2".into()],
        dates: Some(DayMonthOrder::DayFirst),
        ..one_column("3")
    };
    let rows = " 31-12-25,10:00:00,1.200000E-2,1,2\r\n 31-12-25,10:01:00,1.300000E-2,1,2\r\n";
    for above in [
        "",
        "Fridge 2\r\n",
        "Day,Hour,T,a,b\r\n",
        "Date,Time,T,a,b\r\n",
        "Day,Hour,T,a,b\r\n,,degC,,\r\n",
    ] {
        assert_eq!(
            read_timed_values(&format!("{above}{rows}"), &format, TEN_O_CLOCK),
            Ok(vec![(0, 0.012), (60_000, 0.013)]),
            "{above}"
        );
    }
    assert_eq!(
        read_timed_values("31.12.2025;10:00:00;1,5;2,5\n", &format, TEN_O_CLOCK),
        Ok(vec![(0, 1.5)])
    );
    assert!(
        read_timed_values(&format!("Day,Hour,T [K],a,b\n{rows}"), &format, 0)
            .expect_err("kelvins")
            .contains("is in K")
    );
    assert!(
        read_timed_values("time,1,2\n1767175200,5,6\n", &one_column("3"), 0)
            .expect_err("ambiguous")
            .contains("3: is not a column")
    );
}

/// Returns a LabVIEW measurement file. Each segment has a start time, a unit and rows.
fn lvm(segments: &[(&str, &str, &str)]) -> String {
    let segment = |(start, unit, rows): &(&str, &str, &str)| {
        format!(
            "\t\r\nChannels\t1\t\r\nSamples\t2\t\r\nDate\t2025/12/31\t\r\nTime\t{start}\t\r\nY_Unit_Label\t{unit}\t\r\n\
             X_Dimension\tTime\t\r\nDelta_X\t0.5\t\r\n***End_of_Header***\t\t\r\nX_Value\tStill\tComment\r\n{rows}"
        )
    };
    let segments: Vec<String> = segments.iter().map(segment).collect();
    format!(
        "LabVIEW Measurement\t\r\nDate\t2025/12/30\r\nTime\t09:00:00\r\n***End_of_Header***\t\r\n{}",
        segments.concat()
    )
}

#[test]
fn labview_times_are_relative_to_the_start_of_their_segment() {
    let read = |segments: &[(&str, &str, &str)]| {
        read_timed_values(&lvm(segments), &one_column("Still"), TEN_O_CLOCK)
    };
    let first = (
        "10:00:00,2500000001",
        "Deg C",
        "0,000\t1,125\r\n60,000\t2,250\ta \"note\"\r\n",
    );
    let second = ("10:05:00", "Deg C", "300\t3\r\n301\t4\r\n");
    assert_eq!(
        read(&[first, second]),
        Ok(vec![
            (250, 1.125),
            (60_250, 2.25),
            (300_000, 3.0),
            (301_000, 4.0)
        ])
    );
    assert_eq!(
        read(&[("10:00:00", "", "\t1\r\n\t2\r\n")]),
        Ok(vec![(0, 1.0), (500, 2.0)])
    );
    for (segments, expected) in [
        (
            vec![("10:00:00", "", "\t1\r\n\t2\r\n\t3\r\n")],
            "log.csv:17: has no valid X value",
        ),
        (
            vec![("10:00:00", "", "0\twarm\r\n")],
            "log.csv:15: Still: \"warm\" is not a number",
        ),
        (vec![("10:00:00", "Volts", "0\t1\r\n")], "is in Volts"),
        (
            vec![first, ("10:05:00", "K", "0\t1\r\n")],
            "has other columns or units",
        ),
    ] {
        let error = read(&segments).expect_err(expected);
        assert!(error.contains(expected), "{error}");
    }
}

fn central_europe() -> TimeZone {
    TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a zone")
}

fn local_format() -> SamplesFormat {
    SamplesFormat {
        zone: Some(Zone(central_europe())),
        ..one_column("T")
    }
}

/// Reads rows with these local times on the day when daylight saving time ends. Returns each row's
/// minutes since the end, in file order.
fn minutes_from_end_of_dst(times: &str) -> Result<Vec<i64>, String> {
    let rows: Vec<String> = times
        .split(' ')
        .enumerate()
        .map(|(index, time)| format!("2025-10-26 {time},{index}\n"))
        .collect();
    let mut samples = read_timed_values(
        &format!("time,T\n{}", rows.concat()),
        &local_format(),
        END_OF_DST,
    )?;
    samples.sort_by(|a, b| a.1.total_cmp(&b.1));
    Ok(samples
        .iter()
        .map(|(time_ms, _)| time_ms / 60_000)
        .collect())
}

#[test]
fn repeated_hour_at_end_of_dst_stays_in_order() {
    for (times, expected) in [
        ("02:30 02:45 02:00 02:30 03:00", vec![-30, -15, 0, 30, 60]),
        ("01:00 02:00 02:00 03:00 04:00", vec![-120, -60, 0, 60, 120]),
        ("01:00 02:00 02:00 03:00", vec![-120, -60, 0, 60]),
        ("03:30 02:30 02:30", vec![90, 30, -30]),
        ("04:00 03:00 02:00 02:00 01:00", vec![120, 60, 0, -60, -120]),
        ("01:40 01:50 02:00 02:10", vec![-80, -70, -60, -50]),
        ("02:40 02:50 03:00 03:10", vec![40, 50, 60, 70]),
        ("02:40 02:10 03:00", vec![-20, 10, 60]),
        (
            "01:57 01:58 01:59 02:01 02:02",
            vec![-63, -62, -61, -59, -58],
        ),
        ("01:00 02:30+01:00 02:30+02:00", vec![-120, 30, -30]),
    ] {
        assert_eq!(minutes_from_end_of_dst(times), Ok(expected), "{times}");
    }
    let long = |time: &str| format!("{A},2025-10-26 {time},1\n{B},2025-10-26 {time},1\n");
    let csv = format!(
        "tag,time,value\n{}",
        ["01:00", "02:00", "02:00", "03:00", "04:00"]
            .map(long)
            .concat()
    );
    let format = SamplesFormat {
        columns: BTreeMap::new(),
        ..local_format()
    };
    assert_eq!(
        read_timed_values(&csv, &format, END_OF_DST),
        Ok((-2..3).map(|hour| (hour * 3_600_000, 1.0)).collect())
    );
}

#[test]
fn local_time_that_cannot_be_resolved_is_reported() {
    let shuffled = "04:00 00:10 01:00 02:40 02:10 05:00 03:30 06:00";
    let exchanged = "01:40 01:50 02:00 02:20 02:10 02:30";
    let irregular = "00:00 01:10 02:10 02:20 03:05 04:15";
    for times in [
        "02:30",
        "01:00 01:30 02:00 02:00 02:30 02:30 03:00",
        "01:00 01:30 02:00 02:30 03:00",
        shuffled,
        exchanged,
        irregular,
    ] {
        let error = minutes_from_end_of_dst(times).expect_err(times);
        assert!(error.contains("occurs twice"), "{error}");
        assert_eq!(
            error.lines().count(),
            times.matches("02:").count(),
            "{error}"
        );
    }
    let error = read_timed_values(
        "time,T\n2025-03-30 02:30,1\n2025-03-30 03:30,2\n",
        &local_format(),
        0,
    )
    .expect_err("a skipped hour");
    assert!(
        error.contains("log.csv:2: time: \"2025-03-30 02:30\" does not exist"),
        "{error}"
    );
}

#[test]
fn replaced_and_skipped_rows_are_counted_and_named() {
    let csv = "time,T\n1767175200,1\n1767175200,2\n1767175210,3\n1767175205,4\n1767175210,5\n";
    assert_eq!(
        read_timed_values(csv, &one_column("T"), TEN_O_CLOCK),
        Ok(vec![(0, 2.0), (5_000, 4.0), (10_000, 5.0)])
    );
    assert!(
        warnings(csv, &one_column("T"))
            .starts_with("log.csv:2: rows with the same time as a later row (2 in all): 2, 4;")
    );
    let skipped = warnings(
        &format!("time,T\n{}", "soon,1\n".repeat(30)),
        &SamplesFormat {
            skip_invalid: true,
            ..one_column("T")
        },
    );
    assert!(
        skipped.ends_with("log.csv:22: more invalid rows (10 in all): 22-31; they are skipped"),
        "{skipped}"
    );
}

#[test]
fn skipped_row_adds_none_of_its_cells() {
    let csv = b"time,Temp,Druck\n2025-12-31 10:00:00,1,high\n2025-12-31 10:00:10,2,3\n";
    assert_eq!(
        read_with(
            csv,
            &SamplesFormat {
                skip_invalid: true,
                ..format()
            }
        ),
        Ok(good(&[(A, 10, 2.0), (B, 10, 3.0)]))
    );
}

#[test]
fn unit_column_is_checked_in_the_wide_format() {
    let skipping = SamplesFormat {
        skip_invalid: true,
        ..one_column("T")
    };
    let read = |csv: &str| read_timed_values(csv, &skipping, TEN_O_CLOCK);
    for csv in [
        "time,Unit,T\n1767175200,F,56\n",
        "time,Unit,T\n1767175200,mbar,56\n",
        "time,T,unit\n1767175200,13,C\n1767175210,286,K\n",
        "time,unit,T,note\n1767175200,degF,56,\n",
        "time,P,unit,T,unit\n1767175200,1,bar,286,K\n",
    ] {
        let error = read(csv).expect_err(csv);
        assert!(
            error.contains("unit: is in") && error.contains("but cryo/chiller-1/outlet is in degC"),
            "{error}"
        );
    }
    for csv in [
        "time,Unit,T\n1767175200,C,13\n",
        "time,P,unit,T\n1767175200,1,bar,13\n",
        "time,U,unit,T,unit\n1767175200,4,K,13,degC\n",
        "time,unit,T,unit,U\n1767175200,degC,13,K,4\n",
    ] {
        assert_eq!(read(csv), Ok(vec![(0, 13.0)]), "{csv}");
    }
    assert_eq!(warnings("time,Unit,T\n1767175200,C,13\n", &skipping), "");
    let undeclared = parse_samples(
        b"time,unit,cryo/old/t\n1767175200,K,4\n",
        "log.csv",
        &NO_OPTIONS,
        lookup,
    )
    .expect("samples");
    assert_eq!(undeclared.tags[0].1.unit, "K");
}

#[test]
fn last_line_without_a_line_break_causes_a_warning() {
    let csv = "time,T\n1767175200,7.25e-02\n1767175210,7.2";
    let warning = warnings(csv, &one_column("T"));
    assert!(
        warning.starts_with("log.csv:3: ")
            && warning.contains("may be truncated: [\"1767175210\", \"7.2\"]"),
        "{warning}"
    );
    assert_eq!(warnings(&format!("{csv}\n"), &one_column("T")), "");
}

#[test]
fn text_column_is_imported() {
    let csv = |tag: &str| format!("time,tag,value,text,quality\n1767175200,{tag},,abc,good\n");
    for tag in ["cryo/pump-1/state", "cryo/old/label"] {
        let read =
            parse_samples(csv(tag).as_bytes(), "log.csv", &NO_OPTIONS, lookup).expect("samples");
        assert_eq!(read.tags[0].1.rows.text[&0], "abc");
    }
    let error = read(&csv(A)).expect_err("a numeric tag");
    assert!(error.contains("text: \"abc\" is not a number"), "{error}");
}

#[test]
fn file_without_samples_causes_a_warning() {
    let warning = warnings(
        &format!("time,tag,value,label\n1767175200,{A},,abc\n"),
        &NO_OPTIONS,
    );
    assert!(
        warning.contains("nothing is imported from this file"),
        "{warning}"
    );
}

#[test]
fn repeated_header_is_skipped_only_if_it_equals_the_first() {
    let format = SamplesFormat {
        zone: None,
        skip_invalid: true,
        ..one_column("T")
    };
    let read = |first: &str, second: &str| {
        read_timed_values(
            &format!("{first}\n2025-12-31 10:00:00,1\n\u{feff}{second}\n2025-12-31 10:00:01,2\n"),
            &format,
            TEN_O_CLOCK,
        )
    };
    for (first, other) in [
        ("Time (UTC),T [degC]", "Time (UTC),T [degF]"),
        ("Time (UTC),T", "Time (UTC-05:00),T"),
        ("Time (UTC),T", "T,Time (UTC)"),
        ("Time (UTC),T\n,degC", "Time (UTC),T\n,K"),
        ("Time (UTC),T", "Time (UTC),T\n,K"),
    ] {
        assert_eq!(
            read(first, first),
            Ok(vec![(0, 1.0), (1_000, 2.0)]),
            "{first}"
        );
        let error = read(first, other).expect_err(other);
        assert!(error.contains("differs from the first header"), "{error}");
    }
}

#[test]
fn two_digit_year_causes_a_warning_unless_the_date_order_is_specified() {
    let csv = "time,T\n25-12-31 10:00:00,1\n";
    let warning = warnings(csv, &one_column("T"));
    assert!(
        warning.contains("is read as 2031-12-25, but is 2025-12-31")
            && warning.contains("--dates year"),
        "{warning}"
    );
    let ordered = |order| SamplesFormat {
        dates: Some(order),
        ..one_column("T")
    };
    assert_eq!(
        read_timed_values(csv, &ordered(DayMonthOrder::YearFirst), TEN_O_CLOCK),
        Ok(vec![(0, 1.0)])
    );
    assert_eq!(warnings(csv, &ordered(DayMonthOrder::DayFirst)), "");
    for date in ["2025-12-31", "12/31/25", "25.12.2025"] {
        assert_eq!(
            warnings(&format!("time,T\n{date} 10:00:00,1\n"), &one_column("T")),
            "",
            "{date}"
        );
    }
}

const KNOWN_UNITS: &[&str] = &[
    "K", "mK", "degC", "degF", "V", "mV", "A", "W", "Pa", "mbar", "bar", "psi", "Hz",
];

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn numbers_and_times_round_trip_in_all_formats(
        rows in prop::collection::btree_map(0_i64..4_000_000_000, -1e9..1e9_f64, 1..50),
        separator in prop::sample::select(vec![',', ';', '\t']),
        comma in any::<bool>(),
        as_rfc3339 in any::<bool>(),
    ) {
        let comma = comma && separator != ',';
        let mut csv = format!("time{separator}{A}\n");
        for (ms, value) in &rows {
            let ms = 1_767_175_200_000 + ms;
            let time = if as_rfc3339 { jiff::Timestamp::from_millisecond(ms).expect("a time").to_string() } else { ms.to_string() };
            // Exactly three decimals could be mistaken for a thousands group.
            let value = format!("{value:.5}");
            csv += &format!("{time}{separator}{}\n", if comma { value.replace('.', ",") } else { value });
        }
        let read = parse_samples(csv.as_bytes(), "s", &NO_OPTIONS, lookup).expect("samples");
        let run = &read.tags[0].1;
        let expected: Vec<i64> = rows.keys().map(|ms| 1_767_175_200_000 + ms).collect();
        prop_assert_eq!(&run.rows.time_ms, &expected);
        for (found, value) in run.rows.value.iter().zip(rows.values()) {
            prop_assert!((found - value).abs() < 1e-5, "{} for {}", found, value);
        }
    }

    #[test]
    fn regular_rows_keep_their_times_across_the_end_of_dst(
        interval_min in prop_oneof![1_i64..200, Just(60_i64), Just(30_i64), Just(1_440_i64)],
        phase in 0_i64..1_440,
        newest_first in any::<bool>(),
    ) {
        let margin = 60 / interval_min + 4;
        let mut rows: Vec<(i64, f64)> = (-margin..margin)
            .zip(0_u32..)
            .map(|(n, value)| ((n * interval_min + phase % interval_min) * 60_000, f64::from(value)))
            .collect();
        let expected = rows.clone();
        if newest_first {
            rows.reverse();
        }
        let local = |ms: i64| central_europe().to_datetime(jiff::Timestamp::from_millisecond(END_OF_DST + ms).expect("a time"));
        let lines: Vec<String> = rows.iter().map(|(ms, value)| format!("{},{value}\n", local(*ms))).collect();
        prop_assert_eq!(read_timed_values(&format!("time,T\n{}", lines.concat()), &local_format(), END_OF_DST), Ok(expected));
    }

    #[test]
    fn any_gmt_offset_in_a_header_gives_the_right_instant(offset_minutes in -720_i64..=840) {
        let sign = if offset_minutes < 0 { '-' } else { '+' };
        let hours = offset_minutes.abs() / 60;
        let minutes = offset_minutes.abs() % 60;
        let header = format!("\"#\",\"Date Time, GMT{sign}{hours:02}:{minutes:02}\",\"Temp\"");
        let csv = format!("\"Plot Title: Room\"\n{header}\n1,12/31/25 10:00:00 AM,20.5\n");
        let no_zone = SamplesFormat { zone: None, ..one_column("Temp") };
        prop_assert_eq!(read_timed_values(&csv, &no_zone, TEN_O_CLOCK), Ok(vec![(-offset_minutes * 60_000, 20.5)]));
    }

    #[test]
    fn known_unit_in_a_header_is_refused_unless_the_tag_has_it(
        file_unit in prop::sample::select(KNOWN_UNITS),
        tag_unit in prop::sample::select(KNOWN_UNITS),
    ) {
        let spec = TagSpec { unit: tag_unit.to_owned(), ..TagSpec::default() };
        let csv = format!("time,Temp [{file_unit}]\n1767175200,5\n");
        let configured = |path: &TagPath| Some(ConfiguredTag { tag: path.clone(), spec: &spec });
        let error = parse_samples(csv.as_bytes(), "log.csv", &one_column("Temp"), configured).err().map(|error| error.to_string());
        if file_unit == tag_unit {
            prop_assert_eq!(error, None);
        } else {
            let error = error.unwrap_or_default();
            let expected = format!("is in {file_unit}, but {A} is in {tag_unit}");
            prop_assert!(error.contains(&expected), "the error is {:?}", error);
        }
    }

    #[test]
    fn logger_formats_never_panic(rows in "[0-9X_Value\t\r\n,.*\"eE -]{0,80}", header in "[TUCGMdeg \u{b0}\u{2212}()_,:+0-9F-]{0,20}") {
        let _ = read_with(lvm(&[("10:00:00", "degC", rows.as_str())]).as_bytes(), &one_column("Still"));
        let _ = read_with(rows.as_bytes(), &SamplesFormat { time: vec!["1".into()], ..one_column("2") });
        let _ = read_with(format!("time (x){header};{header}\n2025-12-31 10:00;1\n").as_bytes(), &one_column("2"));
    }

    #[test]
    fn csv_import_never_panics_on_arbitrary_input(bytes in prop::collection::vec(any::<u8>(), 0..400), rest in ".{0,200}") {
        let _ = read_with(&bytes, &format());
        let _ = read(&format!("time,Temp,Druck\n{rest}"));
        let _ = read(&format!("date,time,Temp,Druck\n{rest},1,2\n"));
    }
}
