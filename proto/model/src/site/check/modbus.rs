//! Validates Modbus registers: those of one tag, of one device, and of devices that share a unit.

use super::Findings;
use crate::site::{
    Bits, DeviceSpec, DriverKind, ModbusOptions, Register, RegisterSource, Table, TagSpec,
    ValueType, WordOrder,
};
use crate::{Name, msg};
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum pause that a device may require. The slowest known devices need two seconds, and all
/// devices at the address wait too.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Validates a device's Modbus options and checks its tags for overlaps.
pub(super) fn check_device(findings: &mut Findings, device: &DeviceSpec) {
    let options = &device.modbus;
    if device.driver == DriverKind::ModbusRtu && device.unit_id == 0 {
        findings.error(&["unit_id"], msg!(unit_id_is_broadcast), msg!(give_unit_id));
    }
    if device.driver == DriverKind::ModbusRtu && options.loose_transaction {
        findings.error(
            &["modbus", "loose"],
            msg!(rtu_has_no_transaction_numbers),
            msg!(remove_transaction),
        );
    }

    for (key, given, range) in [
        (
            "registers_max",
            options.registers_max,
            1..=ModbusOptions::REGISTERS_MAX,
        ),
        ("bits_max", options.bits_max, 1..=ModbusOptions::BITS_MAX),
        ("gap", options.gap, 0..=ModbusOptions::BITS_MAX),
    ] {
        if !range.contains(&given) {
            let message = msg!(not_between, given, range.start(), range.end());
            findings.error(&["modbus", key], message, msg!(choose_number_in_that_range));
        }
    }

    for (key, time) in [
        ("pause", options.pause),
        ("after_connect", Some(options.after_connect)),
        ("after_timeout", options.after_timeout),
    ] {
        findings.check_duration(&["modbus", key], time, Duration::ZERO..=PAUSE_MAX);
    }

    check_overlaps(findings, device);
}

/// Validates one tag's registers.
pub(super) fn check_tag(
    findings: &mut Findings,
    device: &DeviceSpec,
    tag: &TagSpec,
    source: &RegisterSource,
) {
    let table = source.first.table;
    let register_count = source.stored_type(tag.value_type).cells();

    if table.is_bits() && tag.value_type != ValueType::Bool {
        findings.error(
            &["type"],
            msg!(bit_table_needs_bool, table.as_str(), tag.value_type),
            msg!(use_bool_or_register),
        );
    }
    if register_count == 0 {
        findings.error(
            &["type"],
            msg!(type_is_empty, tag.value_type),
            msg!(use_valid_string_length),
        );
    }

    if source
        .first
        .address
        .checked_add(register_count.saturating_sub(1))
        .is_none()
    {
        findings.error(
            &["register"],
            msg!(registers_end_too_late, source.first, register_count),
            msg!(correct_address_or_type),
        );
    }

    if tag.access.is_writable() && !table.is_writable() {
        let writable = if table == Table::Discrete {
            "coil"
        } else {
            "holding"
        };
        findings.error(
            &["access"],
            msg!(table_not_writable, table.as_str()),
            msg!(use_writable_table, writable),
        );
    }
    if register_count > device.modbus.registers_max && device.modbus.registers_max > 0 {
        let message = msg!(
            too_many_registers,
            register_count,
            device.modbus.registers_max
        );
        findings.error(&["type"], message, msg!(split_or_correct_registers_max));
    }

    if table.is_bits() && source.byte_order != WordOrder::Big {
        findings.error(
            &["byte_order"],
            msg!(table_has_no_bytes, table.as_str()),
            msg!(remove_byte_order),
        );
    }
    if source.read_modify_write && !(source.bits.is_some() && tag.access.is_writable()) {
        findings.error(
            &["read_modify_write"],
            msg!(tag_writes_no_bits_of_register),
            msg!(remove_read_modify_write),
        );
    }
    for (key, is_set) in [("trim", source.trim), ("encoding", source.is_latin1)] {
        if is_set && !matches!(tag.value_type, ValueType::Text(_)) {
            findings.error(&[key], msg!(applies_only_to_strings), msg!(remove_it));
        }
    }

    if let Some(bits) = source.bits {
        check_bits(findings, tag, table, bits);
    }
    if let Some(exponent) = source.exponent {
        check_exponent(findings, device, tag, source, exponent);
    }
}

/// Returns the number of bits in a type, or `None` if the type cannot contain a bit field.
const fn bit_width(of: ValueType) -> Option<u16> {
    match of {
        ValueType::Bool | ValueType::Text(_) | ValueType::Bcd16 | ValueType::Bcd32 => None,
        number => Some(number.cells() * 16),
    }
}

fn check_bits(
    findings: &mut Findings,
    tag: &TagSpec,
    table: Table,
    Bits { first, count, of }: Bits,
) {
    if table.is_bits() {
        return findings.error(
            &["register"],
            msg!(table_is_one_bit, table.as_str()),
            msg!(give_only_its_address),
        );
    }

    match bit_width(of) {
        None => findings.error(&["of"], msg!(type_has_no_bits, of), msg!(name_number_type)),
        Some(width) if count == 0 || u16::from(first) + u16::from(count) > width => {
            let remedy = msg!(count_bits_from_zero);
            findings.error(&["register"], msg!(bit_out_of_range, of, width - 1), remedy);
        }
        Some(_) => {}
    }

    let capacity = match tag.value_type {
        ValueType::Bool => 1,
        unsigned @ (ValueType::U16 | ValueType::U32 | ValueType::U64) => unsigned.cells() * 16,
        _ => 0,
    };
    if u16::from(count) > capacity {
        let remedy = msg!(use_bool_or_unsigned);
        findings.error(
            &["type"],
            msg!(bits_do_not_fit_type, count, tag.value_type),
            remedy,
        );
    }

    if tag.access.is_writable() && of != ValueType::U16 {
        findings.error(
            &["access"],
            msg!(bits_not_writable, of),
            msg!(name_bit_within_its_own_register),
        );
    }
}

fn check_exponent(
    findings: &mut Findings,
    device: &DeviceSpec,
    tag: &TagSpec,
    source: &RegisterSource,
    exponent: Register,
) {
    let (from, to) = span(tag, source);
    let at = u32::from(exponent.address);
    let request_len = to.max(at + 1) - from.min(at);
    if exponent.table != source.first.table
        || (from..to).contains(&at)
        || request_len > device.modbus.registers_max.into()
    {
        let message = msg!(
            exponent_too_far,
            exponent,
            source.first,
            device.modbus.registers_max
        );
        findings.error(&["scale", "exponent"], message, msg!(name_nearby_register));
    }

    if tag.scale != 1.0 {
        findings.error(
            &["scale"],
            msg!(scale_has_both_factor_and_exponent),
            msg!(keep_one_of_them),
        );
    }
    if tag.access.is_writable() {
        let message = msg!(exponent_on_writable_tag);
        findings.error(&["access"], message, msg!(write_through_fixed_scale));
    }
}

/// Returns a tag's address range as `(first, one past the last)`.
pub(super) fn span(tag: &TagSpec, source: &RegisterSource) -> (u32, u32) {
    let from = u32::from(source.first.address);
    (
        from,
        from + u32::from(source.stored_type(tag.value_type).cells()),
    )
}

/// Iterates over the device's tags that have a register source.
pub(super) fn registers(
    device: &DeviceSpec,
) -> impl Iterator<Item = (&Name, &TagSpec, &RegisterSource)> {
    device
        .tags
        .iter()
        .filter_map(|(name, tag)| Some((name, tag, tag.source.register()?)))
}

/// Checks for partial overlaps. Two tags may share all of their registers (two views of one value),
/// but not only some. Bit fields may overlap any tag.
fn check_overlaps(findings: &mut Findings, device: &DeviceSpec) {
    let mut spans: Vec<(Table, u32, u32, &Name)> = registers(device)
        .filter(|(_, _, source)| source.bits.is_none())
        .map(|(name, tag, source)| {
            let (from, to) = span(tag, source);
            (source.first.table, from, to, name)
        })
        .collect();
    spans.sort_unstable();

    // The span with the highest end so far. A long span may overlap several later ones.
    let mut farthest: Option<(Table, u32, u32, &Name)> = None;
    for span in spans {
        let (table, from, to, name) = span;
        match farthest.filter(|(other_table, _, end, _)| *other_table == table && from < *end) {
            Some((_, other_from, other_to, other)) if other_from == from && other_to == to => {
                if [name, other].iter().all(|name| {
                    device
                        .tags
                        .get(name.as_str())
                        .is_some_and(|tag| tag.access.is_writable())
                }) {
                    let message = msg!(register_written_twice, table.as_str(), from, other);
                    findings.error(
                        &["tags", name.as_str(), "register"],
                        message,
                        msg!(let_one_tag_write),
                    );
                }
            }
            Some((_, other_from, other_to, other)) => {
                let message = msg!(
                    register_overlaps,
                    table.as_str(),
                    from,
                    other,
                    other_from,
                    other_to - 1
                );
                findings.error(
                    &["tags", name.as_str(), "register"],
                    message,
                    msg!(correct_one_overlapping_tag),
                );
                farthest = farthest.filter(|(_, _, end, _)| *end >= to).or(Some(span));
            }
            None => farthest = Some(span),
        }
    }
}

/// A tag that writes to a register or coil.
struct Writer<'s> {
    device: &'s Name,
    tag: &'s Name,
    /// The written bits in wire order. `None` means the whole register or coil.
    mask: Option<u16>,
}

/// Checks that no bit of a unit has two writers, across all devices that share the unit. Conflicts
/// between whole registers within one device are reported by `check_overlaps`.
pub(super) fn check_writers(findings: &mut Findings, unit: &[(&Name, &DeviceSpec)]) {
    let mut writers_by_address: BTreeMap<(Table, u32), Vec<Writer<'_>>> = BTreeMap::new();
    for &(device, spec) in unit {
        for (name, tag, source) in registers(spec).filter(|(_, tag, _)| tag.access.is_writable()) {
            let mask = source.bits.and_then(|bits| u16::try_from(bits.mask()).ok());
            let mask = if source.byte_order == WordOrder::Little {
                mask.map(u16::swap_bytes)
            } else {
                mask
            };
            let table = source.first.table;
            let (from, to) = span(tag, source);

            for address in from..to {
                let writers = writers_by_address.entry((table, address)).or_default();
                let Some(other) = writers
                    .iter()
                    .find(|other| other.mask.zip(mask).is_none_or(|(a, b)| a & b != 0))
                else {
                    writers.push(Writer {
                        device,
                        tag: name,
                        mask,
                    });
                    continue;
                };

                if other.device != device || other.mask.or(mask).is_some() {
                    let message = msg!(
                        register_written_by_other_device,
                        table.as_str(),
                        address,
                        other.device,
                        other.tag
                    );
                    let remedy = msg!(let_one_device_write);
                    findings.error(
                        &[
                            "devices",
                            device.as_str(),
                            "tags",
                            name.as_str(),
                            "register",
                        ],
                        message,
                        remedy,
                    );
                }
                break;
            }
        }
    }
}
