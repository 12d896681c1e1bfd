//! Tests device configuration: round trips of every driver's keys through all formats, profiles,
//! and the import of register tables.

use labkeeper_config::{
    ConfigError, CsvKind, ImportResult, Numbering, Profile, RegisterMapOptions, SiteFile,
    TextLength, export, import, import_registers, to_toml,
};
use labkeeper_model::Value;
use labkeeper_model::site::{
    AlarmKind, Fencing, FencingLevel, NoValueCodes, SiteSpec, ValueType, WordOrder,
};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const EVERY_DRIVER: &str = include_str!("../site_files/good-of-every-driver.toml");
const SITE_PREAMBLE: &str = "[site]\nname = 'Lab'\n[segments.hall]\n";
const FURNACES: &str = r#"
[profiles.furnace]
driver = "modbus-tcp"
poll = "2s"
fence = { register = "holding:900" }
modbus = { gap = 4, pause = "5ms" }
tags.pv = { register = "input:0", type = "i16", unit = "degC", alarms = [{ name = "hot", type = "hi", limit = 900, priority = "high" }] }
tags.sp = { register = "holding:1", type = "f32", access = "rw", limits = { min = 0, max = 1100 } }
tags.door = { register = "input:2.3", type = "bool" }
tags.power = { register = "input:4", type = "i16", scale = { exponent = "input:5" } }

[devices.f1]
segment = "hall"
profile = "furnace"
address = "plc:502"

[devices.f2]
segment = "hall"
profile = "furnace"
address = "plc:502"
base = 200
modbus.gap = 0
tags.sp.limits.max = 600
without = ["door"]
"#;

fn site(text: &str) -> SiteSpec {
    SiteFile::parse(text, "site.toml").expect(text).site
}

fn error_lines(result: Result<ImportResult, ConfigError>) -> Vec<String> {
    let findings = result
        .expect_err("the import fails")
        .findings
        .into_iter()
        .filter(labkeeper_config::Finding::is_error);
    findings
        .map(|finding| {
            format!(
                "{} {}: {}",
                finding.line.unwrap_or(0),
                finding.key,
                finding.message
            )
        })
        .collect()
}

#[test]
fn driver_keys_are_parsed_to_the_expected_values() {
    let site = site(EVERY_DRIVER);
    let tags = &site.devices["oven"].tags;
    assert_eq!(
        ["pv", "fan", "oil_high"].map(|tag| tags[tag].source.to_string()),
        ["input:256", "holding:12.4-5", "input:2.4"]
    );
    assert_eq!(
        tags["cold"].invalid,
        NoValueCodes::Codes(vec![32767.0, -999.0])
    );
    assert_eq!(
        (&tags["mode"].safe, &tags["mode"].alarms[0].kind),
        (
            &Some(Value::I64(0)),
            &AlarmKind::Equals {
                value: Value::I64(-1)
            }
        )
    );
    assert_eq!(
        ["oven", "weather", "psu"].map(|device| site.devices[device].fencing.level()),
        [FencingLevel::F1, FencingLevel::F3, FencingLevel::F4]
    );
    assert_eq!(site.devices["psu"].line.errors, None);
    let plug = &site.devices["plug"].mqtt;
    assert_eq!(
        plug.online
            .iter()
            .map(|online| online.is.as_str())
            .collect::<Vec<_>>(),
        ["online", "up"]
    );
    assert_eq!(
        (
            plug.request
                .as_ref()
                .map(|request| request.payload.as_str()),
            plug.is_partial
        ),
        (Some("state"), true)
    );
    let bench = &site.devices["bench"].line;
    assert_eq!(
        (
            bench.silence.map(|silence| silence.as_millis()),
            bench.pause.as_millis(),
            bench.enquiry
        ),
        (Some(50), 80, true)
    );
}

#[test]
fn every_key_round_trips_through_toml_and_protobuf() {
    let config = site(EVERY_DRIVER);
    assert_eq!(site(&to_toml(&config)), config);
    assert_eq!(
        SiteSpec::try_from(labkeeper_proto::v1::Site::from(&config)),
        Ok(config)
    );
}

#[test]
fn tags_of_every_driver_round_trip_through_csv() {
    let mut config = site(EVERY_DRIVER);
    let csv = export(&config, CsvKind::Tags);
    let import_into = |text: &str| {
        import(
            (text, "site.toml"),
            CsvKind::Tags,
            (csv.as_bytes(), "tags.csv"),
        )
        .expect("the site's own export is valid")
    };
    assert_eq!(import_into(EVERY_DRIVER).text, EVERY_DRIVER);
    config.conditions.clear();
    config
        .devices
        .values_mut()
        .flat_map(|device| device.tags.values_mut())
        .for_each(|tag| tag.alarms.clear());
    let mut bare = config.clone();
    bare.devices
        .values_mut()
        .for_each(|device| device.tags.retain(|name, _| name.as_str() == "life"));
    assert_eq!(import_into(&to_toml(&bare)).after.site, config);
}

#[test]
fn device_with_profile_equals_the_expanded_device() {
    let expanded = r#"
        [devices.f2]
        segment = "hall"
        driver = "modbus-tcp"
        address = "plc:502"
        poll = "2s"
        fence = { register = "holding:900" }
        modbus.pause = "5ms"
        [devices.f2.tags]
        pv = { register = "input:200", type = "i16", unit = "degC", alarms = [{ name = "hot", type = "hi", limit = 900, priority = "high" }] }
        sp = { register = "holding:201", type = "f32", access = "rw", limits = { min = 0, max = 600 } }
        power = { register = "input:204", type = "i16", scale = { exponent = "input:205" } }
    "#;
    let gated = "[devices.f3]\nsegment = 'hall'\nprofile = 'furnace'\naddress = 'other:502'\nfence = { gate = 'gate:7502' }";
    let devices = site(&format!("{SITE_PREAMBLE}{FURNACES}{gated}")).devices;
    assert_eq!(
        devices["f2"],
        site(&format!("{SITE_PREAMBLE}{expanded}")).devices["f2"]
    );
    assert_eq!(
        (devices["f3"].tags.len(), &devices["f3"].fencing),
        (
            4,
            &Fencing::Gate {
                address: "gate:7502".into()
            }
        )
    );
}

#[test]
fn csv_import_changes_one_device_but_not_others_with_its_profile() {
    let text = format!("{SITE_PREAMBLE}{FURNACES}");
    let import_csv =
        |kind, csv: &str| import((&text, "site.toml"), kind, (csv.as_bytes(), "s.csv"));
    for kind in [CsvKind::Tags, CsvKind::Alarms] {
        assert_eq!(
            import_csv(kind, &export(&site(&text), kind))
                .expect("the site's own export is valid")
                .text,
            text
        );
    }
    let pv = |kind, csv| {
        let ImportResult { before, after, .. } = import_csv(kind, csv).expect(csv);
        assert_eq!(after.site.devices["f1"], before.devices["f1"]);
        after.site.devices["f2"].tags["pv"].clone()
    };
    assert_eq!(
        pv(CsvKind::Tags, "tag,register\nhall/f2/pv,input:210")
            .source
            .to_string(),
        "input:210"
    );
    assert_eq!(
        pv(
            CsvKind::Alarms,
            "tag,alarm,deadband_in_unit\nhall/f2/pv,hot,5"
        )
        .alarms[0]
            .deadband,
        5.0
    );
    assert_eq!(
        pv(
            CsvKind::Alarms,
            "tag,alarm,type,priority,limit_in_unit\nhall/f2/pv,cold,lo,low,5"
        )
        .alarms
        .len(),
        2
    );
    assert_eq!(
        pv(CsvKind::Alarms, "tag,alarm,remove\nhall/f2/pv,hot,true").alarms,
        []
    );
    assert_eq!(
        error_lines(import_csv(
            CsvKind::Tags,
            "tag,register,unit\nhall/f2/pv,input:10,"
        )),
        [
            "2 register: input:10 is below the device's base, 200",
            "2 unit: comes from the device's profile, and cannot be removed"
        ]
    );
}

#[test]
fn built_in_profiles_are_valid_and_cannot_be_added_twice() {
    let files = std::fs::read_dir(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../deploy/profiles"
    ))
    .expect("the folder");
    assert_eq!(
        files.count(),
        Profile::ALL.len(),
        "each file is named in Profile::ALL"
    );
    for profile in Profile::ALL {
        let without_profile = format!(
            "{SITE_PREAMBLE}[devices.one]\nsegment = 'hall'\naddress = 'one:502'\nprofile = '{}' # ours",
            profile.name
        );
        let added = profile
            .append_to(&without_profile, "site.toml")
            .expect(profile.name);
        assert!(added.starts_with(&without_profile));
        assert_eq!(
            SiteFile::parse(&added, "site.toml")
                .expect(profile.name)
                .warnings,
            []
        );
        assert!(
            profile.test_status().starts_with("Tried")
                || profile.test_status().starts_with("Not tried"),
            "{}",
            profile.name
        );
        assert_eq!(
            profile
                .append_to(&added, "site.toml")
                .expect_err("twice")
                .findings[0]
                .message,
            "already exists"
        );
    }
}

#[test]
fn safe_value_that_its_format_distorts_gets_a_warning() {
    let supply = "[devices.psu]\nsegment = 'hall'\ndriver = 'scpi'\naddress = 'psu:5025'\n";
    for (format, expected) in [
        (
            ".3",
            vec!["the format in `write` rounds the safe value to 0.001"],
        ),
        (".4", vec![]),
    ] {
        let tag = format!(
            "tags.limit = {{ ask = 'CURR?', write = 'CURR {{value:{format}}}', type = 'f64', access = 'rw', safe = 0.0006 }}"
        );
        let warnings = SiteFile::parse(&format!("{SITE_PREAMBLE}{supply}{tag}"), "site.toml")
            .expect("a site")
            .warnings;
        assert_eq!(
            warnings
                .iter()
                .map(|warning| warning.message.as_str())
                .collect::<Vec<_>>(),
            expected
        );
    }
}

const OVEN: &str =
    "[devices.oven]\nsegment = 'hall'\ndriver = 'modbus-tcp'\naddress = 'oven:502'\nbase = 100\n";

fn registers(
    text: &str,
    csv: &str,
    options: RegisterMapOptions,
) -> Result<ImportResult, ConfigError> {
    import_registers(
        (text, "site.toml"),
        &RegisterMapOptions {
            device: "oven".into(),
            ..options
        },
        (csv.as_bytes(), "map.csv"),
    )
}

#[test]
fn register_table_import_equals_the_hand_written_tags() {
    let headers = "Nr.;Größe;Data type;R/W;Unit;Scale;Min;Max;States\r\n";
    let csv = format!(
        "Table 7: registers\r\n\r\n{headers}Measurements\r\n30001;Ku\u{308}hlwasser (T1);INT16;R;°C;0,1;-50;150;\r\n30002;Reserved;UINT16\r\n\
         30003.17;Door;UINT32;RO;-;-\r\n{headers}40001-40002;Set point;Float;Read/Write;°C;1;0;1100,5\r\n\
         40003;Mode;WORD;RW;;;;;0: off, 1: auto\r\n40004;Ramp;UINT16;RW;K/s;1/10\r\n00001;Run;;W;;;0;1;0=no, 1=yes\r\n"
    );
    let hand_written = r#"[devices.oven.tags]
        kuehlwasser_t1 = { register = "input:0", type = "i16", unit = "degC", scale = 0.1, valid = { min = -50, max = 150 } }
        door = { register = "input:2.17", of = "u32", word_order = "little", type = "bool" }
        set_point = { register = "holding:0", type = "f32", word_order = "little", access = "rw", unit = "degC", limits = { min = 0, max = 1100.5 } }
        mode = { register = "holding:2", type = "u16", access = "rw", labels = { 0 = "off", 1 = "auto" } }
        ramp = { register = "holding:3", type = "u16", access = "rw", unit = "K/s", scale = 0.1 }
        run = { register = "coil:0", type = "bool", access = "w" }
    "#;
    let columns = "Nr.=register,Größe=name".parse().expect("columns");
    let options = RegisterMapOptions {
        columns,
        word_order: Some(WordOrder::Little),
        ..RegisterMapOptions::default()
    };
    let imported =
        registers(&format!("{SITE_PREAMBLE}{OVEN}"), &csv, options.clone()).expect("a table");
    assert_eq!(
        imported.after.site,
        site(&format!("{SITE_PREAMBLE}{OVEN}{hand_written}"))
    );
    assert_eq!(
        imported
            .after
            .warnings
            .iter()
            .map(|warning| warning.line)
            .collect::<Vec<_>>(),
        [Some(4), Some(6)]
    );
    assert_eq!(
        registers(&imported.text, &csv, options)
            .expect("the second import succeeds")
            .text,
        imported.text
    );
}

#[test]
fn bad_cell_of_a_register_table_is_reported_under_its_own_header() {
    let csv = "Address,Name,Type,Multiplier,Minimum\n40001,A,INT,tenth,\n40002,B,INT,1,low\n";
    let imported = registers(
        &format!("{SITE_PREAMBLE}{OVEN}"),
        csv,
        RegisterMapOptions::default(),
    );

    assert_eq!(
        error_lines(imported),
        [
            "2 Multiplier: \"tenth\" is not a number",
            "3 Minimum: \"low\" is not a number"
        ]
    );
}

#[test]
fn unit_in_the_alarms_file_is_no_formula() {
    let tag = "[devices.oven.tags.t]\nregister = 'input:100'\ntype = 'u16'\nunit = '=1+1'\n\
               alarms = [{ name = 'hot', type = 'hi', limit = 5, priority = 'low' }]\n";
    let text = format!("{SITE_PREAMBLE}{OVEN}{tag}");

    let csv = labkeeper_config::export(&site(&text), CsvKind::Alarms);
    assert!(csv.contains(",'=1+1,"), "{csv}");

    let imported = labkeeper_config::import(
        (&text, "site.toml"),
        CsvKind::Alarms,
        (csv.as_bytes(), "alarms.csv"),
    );
    assert_eq!(imported.expect("an unchanged file").text, text);
}

#[test]
fn register_table_errors_are_reported_by_row() {
    let options = RegisterMapOptions {
        numbering: Numbering {
            base: Some(1),
            table: None,
        },
        ..RegisterMapOptions::default()
    };
    let import_errors = |csv| {
        error_lines(registers(
            &format!("{SITE_PREAMBLE}{OVEN}"),
            csv,
            options.clone(),
        ))
    };
    assert_eq!(
        import_errors(
            "Addr,Name,Format,Unit\n40001,A,INT,\n17,B,INT,\n40003,C,number,\n40004,a,INT,\n40005,E,INT,0.1 K\n40006,F,\n40007,G, H,INT,\n40008.0,I,INT"
        ),
        [
            "3 Addr: \"17\" does not specify a register table",
            "4 Format: \"number\" is not a known type",
            "5 Name: a already appears in row 2",
            "6 Unit: \"0.1 K\" contains a factor",
            "7 Format: is missing",
            "8 : has more cells than the header",
            "9 Addr: \"40008.0\" may be the register or its bit 0",
        ]
    );
    assert_eq!(
        import_errors("Addr,Name,Type\n40001,A,REAL\n40002,B,INT"),
        ["3 Addr: holding:101 overlaps a, which occupies 100 to 101"]
    );
    assert_eq!(
        import_errors("Register,Address,Name\n40001,0,A"),
        ["1 Address: is a second register column"]
    );
    let foreign =
        import_errors("Kühler KT-5;;\nRegister;Bezeichnung;Datentyp\n40001;Sollwert;INT16");
    assert!(
        foreign
            .iter()
            .any(|error| error == "2 name: no column was recognized for this key"),
        "{foreign:?}"
    );
    assert_eq!(
        import_errors("Addr,Name,Type\n40001.0,A,INT"),
        ["2 Addr: \"40001.0\" may be the register or its bit 0"]
    );
    assert_eq!(
        import_errors("Addr,Name"),
        ["1 : no row below the header describes a tag"]
    );
    assert_eq!(
        import_errors(""),
        [
            "1 register: no column was recognized for this key",
            "1 name: no column was recognized for this key"
        ]
    );
    assert_eq!(
        error_lines(registers(SITE_PREAMBLE, "", RegisterMapOptions::default())),
        ["0 devices.oven: the file has no such Modbus device"]
    );
}

#[test]
fn register_table_can_have_divisors_and_a_writable_column() {
    let text = format!("{SITE_PREAMBLE}{OVEN}");
    let csv = "Address;Name;Type;Scalefactor;Writable\n40001;Voltage;uint16;10;no\n40002;Power;int16;0,1;yes\n40003;Count;uint16;1;no\n";
    let options = |columns: &str| RegisterMapOptions {
        columns: columns.parse().expect("columns"),
        ..RegisterMapOptions::default()
    };
    for columns in ["Scalefactor=divisor", "Scalefactor=divisor,Writable=access"] {
        let site = registers(&text, csv, options(columns))
            .expect(columns)
            .after
            .site;
        let tags = ["voltage", "power", "count"].map(|name| &site.devices["oven"].tags[name]);
        assert_eq!(
            tags.map(|tag| (tag.scale, tag.access.is_writable())),
            [(0.1, false), (10.0, true), (1.0, false)]
        );
    }
    let remedy = registers(&text, csv, RegisterMapOptions::default())
        .expect("a table")
        .after
        .warnings
        .remove(0)
        .remedy;
    assert!(
        remedy.contains("Scalefactor=scale") && remedy.contains("Scalefactor=divisor"),
        "{remedy}"
    );
    for divisor in ["0", "1.000", "1,000"] {
        let errors = error_lines(registers(
            &text,
            &csv.replace("0,1", divisor),
            options("Scalefactor=divisor"),
        ));
        assert_eq!(
            errors,
            [format!(
                "3 Scalefactor: {divisor:?} is zero, ambiguous or not a number"
            )]
        );
    }
    let read_only = error_lines(registers(
        &text,
        &csv.replace("Writable", "Read only"),
        options("Read only=access"),
    ));
    assert!(
        read_only.contains(&"3 Read only: \"yes\" is not an access mode".to_owned()),
        "{read_only:?}"
    );
}

#[test]
fn string_length_in_square_brackets_counts_registers_if_they_fit() {
    for (row, next, text_length, bytes) in [
        ("string[6],R", 40007, None, 12),
        ("string[6],R", 40004, None, 6),
        ("string[6],RW", 40007, None, 6),
        ("string(6),R", 40007, None, 6),
        ("string[6],R", 40007, Some(TextLength::Bytes), 6),
        ("string(6),R", 40007, Some(TextLength::Registers), 12),
    ] {
        let csv = format!("Address,Name,Type,Access\n40001,Serial,{row}\n{next},Reserved,,\n");
        let options = RegisterMapOptions {
            text_length,
            ..RegisterMapOptions::default()
        };
        let after = registers(&format!("{SITE_PREAMBLE}{OVEN}"), &csv, options)
            .expect(&csv)
            .after;
        assert_eq!(
            after.site.devices["oven"].tags["serial"].value_type,
            ValueType::Text(bytes),
            "{csv}"
        );
        let is_named = after
            .warnings
            .iter()
            .any(|warning| warning.remedy.contains("--text-length"));
        assert_eq!(
            is_named,
            row.contains('[') && text_length.is_none(),
            "{csv}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::with_cases(64) })]

    #[test]
    fn any_divisor_becomes_the_reciprocal_scale(divisor in prop_oneof![1_u32..20, 20_u32..100_000]) {
        let csv = format!("Address;Name;Type;Divider\n40001;Voltage;uint16;{divisor}\n");
        let site = registers(&format!("{SITE_PREAMBLE}{OVEN}"), &csv, RegisterMapOptions::default()).expect(&csv).after.site;
        let scale = site.devices["oven"].tags["voltage"].scale;
        prop_assert!((scale * f64::from(divisor) - 1.0).abs() < 1e-12, "the scale is {}", scale);
    }

    #[test]
    fn any_string_length_counts_registers_only_if_read_only_and_they_fit(
        length in 1_u16..=40,
        excess in -3_i32..=3,
        is_writable in any::<bool>(),
    ) {
        let free_registers = (i32::from(length) + excess).max(1);
        let next = 40_001 + free_registers;
        let access = if is_writable { "RW" } else { "R" };
        let csv = format!("Address,Name,Type,Access\n40001,Serial,string[{length}],{access}\n{next},Reserved,,\n");
        let site = registers(&format!("{SITE_PREAMBLE}{OVEN}"), &csv, RegisterMapOptions::default()).expect(&csv).after.site;
        let bytes = if !is_writable && free_registers >= i32::from(length) { 2 * length } else { length };
        prop_assert_eq!(site.devices["oven"].tags["serial"].value_type, ValueType::Text(bytes));
    }
}

fn python_site(keys: &str) -> String {
    let code =
        "code = 'carbolite 1.2.0'\ndigest = '0123456789abcdef0123456789abcdef'\nclass = 'Furnace'";
    format!(
        "{SITE_PREAMBLE}[devices.oven]\nsegment = 'hall'\ndriver = 'python'\n{code}\ntags.pv = {{ type = 'f64' }}\n{keys}\n"
    )
}

#[test]
fn python_device_round_trips_with_each_link_type() {
    for (keys, address, fencing_level) in [
        (
            "link = 'tcp://oven:4001'\nfence = 'single_connection'",
            "oven:4001",
            FencingLevel::F3,
        ),
        (
            "link = 'host://pc:7520'\nmax_age = '5s'\ntags.rate = { type = 'f64', pushed = true }",
            "pc:7520",
            FencingLevel::F5,
        ),
        (
            "link = 'own'\nsettings = { port = 'COM3', baud = 9600, gain = 1.0, echo = false }",
            "python:oven",
            FencingLevel::F1,
        ),
        ("link = 'none'", "python:oven", FencingLevel::F1),
    ] {
        let config = site(&python_site(keys));
        assert_eq!(
            (
                config.devices["oven"].address.as_str(),
                config.devices["oven"].fencing.level()
            ),
            (address, fencing_level)
        );
        assert_eq!(site(&to_toml(&config)), config);
        assert_eq!(
            SiteSpec::try_from(labkeeper_proto::v1::Site::from(&config)),
            Ok(config)
        );
    }
}

#[test]
fn python_device_rejects_paths_and_unsupported_fences() {
    let own = python_site("link = 'own'");
    for (text, key) in [
        (
            own.replace("0123456789abcdef'", "/../../../../usr'"),
            "devices.oven.digest",
        ),
        (own.replace("Furnace", "os.system"), "devices.oven.class"),
        (
            own.replace("'f64'", "'f64', scale = 2"),
            "devices.oven.tags.pv.scale",
        ),
        (python_site("link = '/dev/ttyUSB0'"), "devices.oven.link"),
        (python_site("link = 'tcp://oven'"), "devices.oven.link"),
        (
            python_site("link = 'own'\nfence = { gate = 'gate:7502' }"),
            "devices.oven.fence",
        ),
        (
            python_site("link = 'host://pc:7520'\nfence = 'lease_only'"),
            "devices.oven.fence",
        ),
        (
            python_site("link = 'host://pc:7520'\nsettings.port = 'COM3'"),
            "devices.oven.settings",
        ),
        (
            python_site(
                "link = 'tcp://a:1'\n[devices.plc]\nsegment = 'hall'\ndriver = 'modbus-tcp'\naddress = 'a:1'",
            ),
            "devices.plc",
        ),
    ] {
        let errors = SiteFile::parse(&text, "site.toml")
            .expect_err(&text)
            .findings
            .into_iter()
            .filter(labkeeper_config::Finding::is_error);
        assert_eq!(
            errors.map(|finding| finding.key).collect::<Vec<_>>(),
            [key],
            "{text}"
        );
    }
}
