//! The messages about the effects of a new site configuration on setpoints, latches and holds.

messages! {
    edit_changed_tag(tag) "{tag} got another name, unit, scaling or rate in the site configuration";
    edit_rescales(tag) "the numbers of {tag} get another meaning, but programs, queued runs and undos of presets keep theirs";
    edit_speeds_ramp(tag, key, factor) "with the new scale, {key} moves {tag} {factor} times as fast, also in a ramp that is running";
    edit_keep_rate(key, rate) "write {key} = {rate} to keep the rate at the device";
    edit_check_numbers() "check them, and the tag's limits, rates, alarms and safe value";
    edit_converts_setpoint(tag, old, new) "the setpoint of {tag} is converted from {old} to {new}";
    edit_check_value() "check the new value";
    edit_ends_setpoint(tag, value) "the setpoint {value} of {tag} ends, and is not written again";
    edit_set_again() "set the tag again after the change";
    edit_moves_setpoint(tag, new) "the setpoint of {tag} moves to {new}, whose takeover policy applies when the device restarts";
    edit_check_output() "check the output after the change";
    edit_keeps_number(tag, old, new) "the setpoint of {tag} is not converted below feature level 5: {old} becomes {new} with the new scaling, and a ramp or a takeover policy can write that";
    edit_keeps_work(tag) "the open commands, selections and restores of {tag} are not converted below feature level 5";
    edit_raise_level() "run `labkeeper cluster level raise` first";
    edit_ends_ramp(tag) "the ramp of {tag} ends at its current position";
    edit_ends_command(tag) "the open command for {tag} ends";
    edit_skips_ramp(tag) "the ramp of {tag} loses its rate, so its target can be written in one step";
    edit_ends_selection(tag) "the selection of {tag} ends";
    edit_ends_restore(preset, tag) "the running restore of the preset {preset} fails, because it has a row for {tag}";
    edit_wait_or_repeat() "let it finish first, or repeat it after the change";
    edit_releases_latch(interlock, tags) "this releases the latch of {interlock} for {tags}";
    edit_may_release_latch(interlock, tags) "if {interlock} trips before this change is applied, the change releases its latch for {tags}";
    edit_releases_hold(tag) "this releases the hold of {tag}";
    edit_forgets_tag(tag) "{tag} loses any setpoint and hold; under another name, its takeover policy applies only after it is set again";
    edit_rewires(tag) "{tag} gets another source or address, so its latch or hold stops covering the previous one";
    edit_check_equipment() "check the equipment first";
    edit_name_former_tag() "check the equipment first; from feature level 5, a renamed tag keeps its state if `was` has its former name";
    edit_ends_forcing(interlock, tag) "{interlock} stops forcing {tag}, which is not known to be safe yet";
    edit_wait_until_safe() "wait until the output is safe";
    edit_ends_defeat(interlock, new) "the defeat of {interlock} ends, so {new} can trip at once";
    edit_rename_later() "rename the interlock after its defeat";
    edit_needs_stop(program) "a run of {program} has started in the meantime, and must be stopped before this change";
    edit_more_warnings(count) "{count} more warnings about latches, holds and setpoints are omitted";
    edit_in_parts() "apply the change in smaller parts";
}
