//! Tests the files of particular loggers, and the options for units and epochs.

use super::*;
use labkeeper_model::site::{Limits, NoValueCodes, TagSpec, ValueType};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const TAG: &str = "lab/logger/value";

/// The import of one column into a tag.
struct Import {
    spec: TagSpec,
    format: SamplesFormat,
}

/// The samples, as `time value quality`, and the warnings.
#[derive(Debug)]
struct Imported {
    samples: Vec<String>,
    warnings: String,
}

fn tag() -> TagPath {
    TagPath::parse(TAG).expect("a tag")
}

fn import(column: &str, tag_unit: &str) -> Import {
    Import {
        spec: TagSpec {
            unit: tag_unit.to_owned(),
            value_type: ValueType::F64,
            ..TagSpec::default()
        },
        format: SamplesFormat {
            columns: [(column.to_owned(), tag())].into(),
            zone: Some(Zone::UTC),
            ..SamplesFormat::new(OptionHints::COMMAND_LINE)
        },
    }
}

impl Import {
    fn converting(mut self) -> Self {
        self.format.convert = true;
        self
    }

    fn with_unit(mut self, unit: &str) -> Self {
        self.format.units.insert(tag(), unit.to_owned());
        self
    }

    fn with_epoch(mut self, epoch: &str) -> Self {
        self.format.epoch = Some(epoch.parse().expect("an epoch"));
        self
    }

    fn in_central_europe(mut self) -> Self {
        let zone = jiff::tz::TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a zone");
        self.format.zone = Some(Zone(zone));
        self
    }

    fn try_read(&self, csv: &str) -> Result<Imported, String> {
        let lookup = |path: &TagPath| {
            Some(ConfiguredTag {
                tag: path.clone(),
                spec: &self.spec,
            })
        };
        let parsed = parse_samples(csv.as_bytes(), "log", &self.format, lookup)
            .map_err(|error| error.to_string())?;

        let mut samples = vec![];
        for (_, SampleRun { rows, .. }) in &parsed.tags {
            for row in 0..rows.len() {
                let time = jiff::Timestamp::from_millisecond(rows.time_ms[row]).expect("a time");
                let quality = rows.quality_byte[row].quality().as_str();
                samples.push(format!("{time} {} {quality}", rows.value[row]));
            }
        }
        let warnings = parsed
            .warnings
            .iter()
            .map(|warning| warning.to_string() + "\n")
            .collect();
        Ok(Imported { samples, warnings })
    }

    fn read(&self, csv: &str) -> Imported {
        self.try_read(csv).expect("samples")
    }

    fn error(&self, csv: &str) -> String {
        self.try_read(csv).expect_err("the file is refused")
    }
}

#[track_caller]
fn assert_has(text: &str, expected: &str) {
    assert!(text.contains(expected), "{text}");
}

fn one_row(header: &str, value: &str) -> String {
    format!("time,{header}\n2024-12-01T10:00:00Z,{value}\n")
}

#[test]
fn other_unit_is_converted_only_on_request() {
    let csv = one_row("Field (Oe)", "7000");
    assert_has(
        &import("Field", "T").error(&csv),
        "Field (Oe): is in Oe, but lab/logger/value is in T; multiply its values by 0.0001 with --convert",
    );

    let converted = import("Field", "T").converting().read(&csv);
    assert_eq!(converted.samples, ["2024-12-01T10:00:00Z 0.7 good"]);
    assert_has(&converted.warnings, "multiply its values by 0.0001");
}

#[test]
fn prefix_that_may_be_mega_or_milli_needs_a_confirmation() {
    let csv = one_row("P (Mbar)", "7");
    assert_has(
        &import("P", "mbar").converting().error(&csv),
        "--unit lab/logger/value=mbar or --unit lab/logger/value=Mbar",
    );

    let milli = import("P", "mbar").with_unit("mbar").read(&csv);
    assert_eq!(milli.samples, ["2024-12-01T10:00:00Z 7 good"]);
    let mega = import("P", "GPa").with_unit("Mbar").converting().read(&csv);
    assert_eq!(mega.samples, ["2024-12-01T10:00:00Z 700 good"]);
    assert_eq!(import("P", "Mbar").read(&csv).samples, milli.samples);
}

#[test]
fn unit_that_cannot_be_compared_needs_a_confirmation() {
    let csv = one_row("Field (kGs)", "7");
    assert_has(
        &import("Field", "T").converting().error(&csv),
        "--unit lab/logger/value=T",
    );

    let confirmed = import("Field", "T").with_unit("T").read(&csv);
    assert_eq!(confirmed.samples, ["2024-12-01T10:00:00Z 7 good"]);
    let corrected = import("Field", "T").with_unit("kG").converting().read(&csv);
    assert_eq!(corrected.samples, ["2024-12-01T10:00:00Z 0.7 good"]);

    let gauge = import("P", "bar")
        .converting()
        .error(&one_row("P (psig)", "7"));
    assert_has(
        &gauge,
        "air pressure, confirm that with --unit lab/logger/value=psi and --convert",
    );
    let overruled = import("P", "bar")
        .with_unit("bar")
        .read(&one_row("P (V)", "7"));
    assert_has(&overruled.warnings, "the file gives the unit V");
}

#[test]
fn each_row_is_converted_from_its_own_unit() {
    let expected = [
        "2024-12-01T10:00:00Z 4 good",
        "2024-12-01T10:00:01Z 0.02 good",
        "2024-12-01T10:00:02Z 5 good",
    ];
    let wide =
        "time,T,unit\n2024-12-01 10:00:00,4,K\n2024-12-01 10:00:01,20,mK\n2024-12-01 10:00:02,5,\n";
    assert_eq!(import("T", "K").converting().read(wide).samples, expected);

    let long = format!("tag,time,value,unit\n{TAG},2024-12-01 10:00:01,20,mK\n");
    assert_eq!(
        import("T", "K").converting().read(&long).samples,
        [expected[1]]
    );
}

#[test]
fn codes_are_found_before_the_conversion_and_limits_after_it() {
    let mut kelvins = import("T", "K").converting();
    kelvins.spec.invalid = NoValueCodes::Codes(vec![-7_999.0]);
    kelvins.spec.valid = Some(Limits {
        min: 1.0,
        max: 300.0,
    });

    for (cell, expected) in [
        ("-7999", "NaN bad:no_value"),
        ("-9.9E+37", "NaN bad:under_range"),
        ("-10", "263.15 good"),
        ("100", "373.15 uncertain:out_of_range"),
    ] {
        assert_has(&kelvins.read(&one_row("T (C)", cell)).samples[0], expected);
    }
}

#[test]
fn assumed_epoch_is_named_until_it_is_confirmed() {
    for (count, named, option) in [
        ("1666872000", "Unix time", "unix"),
        ("3749716800", "since 1904", "labview"),
        ("44861.5", "days since 1899-12-30", "spreadsheet"),
    ] {
        let csv = format!("time,T\n{count},4\n");
        let assumed = import("T", "K").read(&csv);
        assert_eq!(assumed.samples, ["2022-10-27T12:00:00Z 4 good"]);
        assert_has(&assumed.warnings, named);
        assert_has(&assumed.warnings, &format!("--epoch {option}"));

        let confirmed = import("T", "K").with_epoch(option).read(&csv);
        assert_eq!(
            (confirmed.samples, confirmed.warnings),
            (assumed.samples, String::new())
        );
    }
}

#[test]
fn elapsed_time_counts_from_the_specified_start() {
    let csv = "Time (min),T\n0,1\n120,2\n";
    assert_has(&import("T", "K").error(csv), "--epoch 2025-12-31T08:00");

    // Daylight saving time ends between the two rows.
    let started = import("T", "K")
        .in_central_europe()
        .with_epoch("2025-10-26T01:30");
    assert_eq!(
        started.read(csv).samples,
        ["2025-10-25T23:30:00Z 1 good", "2025-10-26T01:30:00Z 2 good"]
    );
    assert!("yesterday".parse::<Epoch>().is_err());
}

fn quantum_design(open_time: &str, count: &str) -> String {
    let settings = "INFO,1,SETTING\r\n".repeat(40);
    format!(
        "[Header]\r\nFILEOPENTIME,{open_time}\r\n{settings}DATATYPE,TIME,2\r\n[Data]\r\n\
         Comment,Time Stamp (sec),Temperature (K)\r\n\"cooling, slowly\",{count}\r\n,{count},9.99\r\n"
    )
}

#[test]
fn quantum_design_times_are_local_seconds_since_1899() {
    let berlin = import("Temperature", "K").in_central_europe();
    let expected = ["2022-10-27T10:54:17.2Z 9.99 good"];

    let csv = quantum_design("3876036800.5,10/27/2022,12:53 pm", "3876036857.2");
    assert_eq!(berlin.read(&csv).samples, expected);
    assert_eq!(berlin.read(&csv.replace(',', "\t")).samples, expected);
    assert_has(
        &berlin.error(&csv.replace("9.99", "cold")),
        "log:47: Temperature (K): \"cold\"",
    );

    let without_header = berlin.read(csv.split_once("[Data]\r\n").expect("data").1);
    assert_eq!(without_header.samples, expected);
    assert_has(&without_header.warnings, "since 1899-12-30");
}

#[test]
fn older_quantum_design_times_count_from_the_opening_of_the_file() {
    let utc = import("Temperature", "K");

    let read = utc.read(&quantum_design("50000.5,06/02/2017,5:24 pm", "50090.5"));
    assert_eq!(read.samples, ["2017-06-02T17:25:30Z 9.99 good"]);
    assert_has(&read.warnings, "at 2017-06-02T17:24:00");

    let other_clock = utc.error(&quantum_design("1636641706,11/11/2021,9:41 AM", "27250000"));
    assert_has(&other_clock, "does not count from the same origin");
}

#[test]
fn graphtec_file_has_milliseconds_and_range_markers() {
    let channels: String = (1..=200)
        .map(|n| format!("CH{n},TEMP,TC_K,Off,200,0,degC\r\n"))
        .collect();
    let rows: String = ["+ 23.4", "-  2.5", "+++++++", "-------", "BURNOUT"]
        .iter()
        .zip([0, 50, 100, 150, 200])
        .map(|(cell, ms)| format!("1,2024/05/04 10:00:00,{ms},{cell},LLLL\r\n"))
        .collect();
    let csv = format!(
        "Model,GL840\r\nDate,2024/05/04\r\nTime,10:00:00\r\n{channels}Data\r\n\
         Number,Date&Time,ms,CH1,Alarm\r\nNO.,Time,ms,degC,A1234\r\n{rows}"
    );

    assert_eq!(
        import("CH1", "degC").read(&csv).samples,
        [
            "2024-05-04T10:00:00Z 23.4 good",
            "2024-05-04T10:00:00.05Z -2.5 good",
            "2024-05-04T10:00:00.1Z NaN bad:over_range",
            "2024-05-04T10:00:00.15Z NaN bad:under_range",
            "2024-05-04T10:00:00.2Z NaN bad:device_error",
        ]
    );
    assert_has(&import("CH1", "K").error(&csv), "is in degC");
}

#[test]
fn graphtec_file_may_have_its_units_only_above_the_table() {
    let csv = "CH,Signal name,Span,,Unit\nCH3,Supply,25,-25,V\nCH,Position\nCH3,50%\nData\n\
               Number,Date,Time,us,CH3\n1,21/06/2024,17:01:39,100000,\"+24,003\"\n";

    assert_eq!(
        import("CH3", "V").read(csv).samples,
        ["2024-06-21T17:01:39.1Z 24.003 good"]
    );
    assert_has(&import("CH3", "mV").error(csv), "log:2: CH3: is in V");
}

#[test]
fn wrong_date_order_is_named_as_the_cause() {
    let log = "Scan,Time,101 (C)\n1,12/04/2023 23:59:52:190,21\n2,13/04/2023 00:00:02:190,22\n";
    let mut import = import("101", "degC");
    assert_eq!(
        import.read(log).samples[0],
        "2023-04-12T23:59:52.19Z 21 good"
    );

    import.format.dates = Some(DayMonthOrder::MonthFirst);
    let error = import.try_read(log).unwrap_err();
    assert!(error.contains("check the date order: --dates"), "{error}");
}

#[test]
fn keysight_files_have_milliseconds_and_overload_values() {
    let channels: String = (101..=160)
        .map(|n| format!("{n},,Temp (Type K),None,C\r\n"))
        .collect();
    let bench_link = format!(
        "Name:,Oven\r\nAcquisition Date:,4/21/2024 1:39:54 PM\r\n{channels}Scan,Time,101 <Oven> (C),Alarm 101\r\n\
         1,4/21/2024 13:39:54:460,21.5,0\r\n2,4/21/2024 13:39:55:007,9.9E+37,0\r\n3,4/21/2024 13:39:56:000,9.91E+37,0\r\n"
    );
    assert_eq!(
        import("101", "degC").read(&bench_link).samples,
        [
            "2024-04-21T13:39:54.46Z 21.5 good",
            "2024-04-21T13:39:55.007Z NaN bad:over_range",
            "2024-04-21T13:39:56Z NaN bad:no_value",
        ]
    );

    let bench_vue = "Address;USB0\nScan Sweep Time (Sec);Scan Number;116 (Vdc)- Air\n2020-02-21 13:41:31,610;1;+1,5E-01\n";
    assert_eq!(
        import("116", "mV").converting().read(bench_vue).samples,
        ["2020-02-21T13:41:31.61Z 150 good"]
    );
}

#[test]
fn hioki_file_counts_from_the_specified_start() {
    let csv = "\"Trigger Time\",\"24-05-04 10:00:00\"\n\"Time\",\"CH-1[V]\",\n0.0E+00, 1.2E-02,\n1.0E-01,9.99999E+99,\n";

    assert_eq!(
        import("CH-1", "V")
            .with_epoch("2024-05-04T10:00")
            .read(csv)
            .samples,
        [
            "2024-05-04T10:00:00Z 0.012 good",
            "2024-05-04T10:00:00.1Z NaN bad:no_value"
        ]
    );
}

#[test]
fn channel_number_is_not_taken_for_a_column_number() {
    let error = import("2", "V").error(&one_row("1 (V),2 (V)", "1,2"));
    assert_has(
        &error,
        "may be the column \"2 (V)\" or the column with this number",
    );
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    /// Only the tag's own unit lets a value through unchanged.
    #[test]
    fn text_in_parentheses_is_never_ignored(text in "[a-zA-Z][a-zA-Z/]{0,5}") {
        if import("2", "T").try_read(&one_row(&format!("Field ({text})"), "7000")).is_ok() {
            let is_tesla = text.split('/').any(|part| conversion::is_same(part, "T"));
            prop_assert!(is_tesla, "{} passed", text);
        }
    }

    #[test]
    fn logger_headers_never_panic(open_time in "[0-9,./: apm-]{0,40}", count in "-?[0-9]{0,12}(e[0-9]{1,3})?", header in "[(\\[\\])a-z\u{b0}<, ]{0,20}") {
        let _ = import("Temperature", "K").try_read(&quantum_design(&open_time, &count));
        let _ = import("Temperature", "K").with_epoch("9999-12-30").try_read(&quantum_design(&open_time, &count));
        let _ = import("4", "K").converting().try_read(&format!("No.;Time;ms;{header}\n1;{open_time};{count};{count}\n"));
    }
}
