//! Warns of the setpoints and the work that an edit converts, ends or gives another meaning.

use super::{Review, Warnings};
use crate::site::carry_over::{outdated_row, quantity};
use crate::site::tag_edit::TagEdit;
use labkeeper_model::site::{SafeRamp, TagSpec, Takeover};
use labkeeper_model::{TagPath, msg};
use std::collections::BTreeSet;

impl Review<'_> {
    pub(super) fn warn_of_changed_numbers(&self, warnings: &mut Warnings) {
        if self.carries_over {
            self.warn_of_ended_work(warnings);
        } else {
            self.warn_of_unconverted_work(warnings);
        }

        for (tag, edit) in &self.succession.edits {
            if self.carries_over && edit.outdates_records() {
                self.warn_of_carried_setpoint(tag, edit, warnings);
            } else if edit.is_rescaled() && !edit.is_renamed {
                self.warn_of_unconverted_setpoint(tag, edit, warnings);
            }

            if edit.is_rescaled() && edit.old.access.is_writable() && !edit.is_renamed {
                warnings.about_tag(tag, msg!(edit_rescales, tag), msg!(edit_check_numbers));
            }
            warn_of_faster_rates(tag, edit, warnings);
        }
    }

    fn warn_of_carried_setpoint(&self, tag: &TagPath, edit: &TagEdit<'_>, warnings: &mut Warnings) {
        let Some(setpoint) = self.machine.carried_setpoint(tag, edit) else {
            return;
        };

        if setpoint.is_ended {
            warnings.about_tag(tag, setpoint.description, msg!(edit_set_again));
        } else if edit.is_rescaled() {
            warnings.about_tag(tag, setpoint.description, msg!(edit_check_value));
        }

        if edit.is_renamed && edit.new.takeover != Takeover::Adopt {
            let message = msg!(edit_moves_setpoint, tag, edit.path);
            warnings.about_tag(tag, message, msg!(edit_check_output));
        }
    }

    fn warn_of_unconverted_setpoint(
        &self,
        tag: &TagPath,
        edit: &TagEdit<'_>,
        warnings: &mut Warnings,
    ) {
        let Some(setpoint) = self.machine.setpoint(tag) else {
            return;
        };

        let old = quantity(&setpoint.value, edit.old);
        let new = quantity(&setpoint.value, edit.new);
        warnings.about_tag(
            tag,
            msg!(edit_keeps_number, tag, old, new),
            msg!(edit_raise_level),
        );
    }

    fn warn_of_ended_work(&self, warnings: &mut Warnings) {
        for record in self.machine.outdated_commands(&self.succession) {
            let message = if self.machine.active_ramp(&record.tag).is_some() {
                msg!(edit_ends_ramp, record.tag)
            } else {
                msg!(edit_ends_command, record.tag)
            };
            warnings.about_tag(&record.tag, message, msg!(edit_wait_or_repeat));
        }

        for tag in self.selected_tags() {
            if self.succession.outdates(tag) {
                warnings.about_tag(
                    tag,
                    msg!(edit_ends_selection, tag),
                    msg!(edit_wait_or_repeat),
                );
            }
        }

        for restore in self.machine.restores() {
            if let Some(tag) = outdated_row(restore, &self.succession) {
                let message = msg!(edit_ends_restore, restore.request.preset, tag);
                warnings.about_tag(tag, message, msg!(edit_wait_or_repeat));
            }
        }
    }

    fn warn_of_unconverted_work(&self, warnings: &mut Warnings) {
        let mut in_use: BTreeSet<&TagPath> = self.selected_tags().collect();
        for record in self.machine.commands.all_outstanding() {
            in_use.insert(&record.tag);
            if self.machine.loses_rate(record, self.succession.new) {
                let message = msg!(edit_skips_ramp, record.tag);
                warnings.about_tag(&record.tag, message, msg!(edit_raise_level));
            }
        }
        for restore in self.machine.restores() {
            if restore.is_active() {
                in_use.extend(restore.request.rows.iter().map(|row| &row.tag));
            }
        }

        for tag in in_use {
            if self.succession.outdates(tag) && self.succession.new.tag(tag).is_some() {
                warnings.about_tag(tag, msg!(edit_keeps_work, tag), msg!(edit_raise_level));
            }
        }
    }

    fn selected_tags(&self) -> impl Iterator<Item = &TagPath> {
        let tags = self.machine.operate.selections.keys();
        tags.filter(|tag| self.machine.selection(tag).is_some())
    }
}

/// Names a rate that a new scale makes faster at the device, because its number was not converted.
fn warn_of_faster_rates(tag: &TagPath, edit: &TagEdit<'_>, warnings: &mut Warnings) {
    let rounded = |number: f64| format!("{number:.5e}").parse().unwrap_or(number);
    let factor: f64 = rounded((edit.old.scale / edit.new.scale).abs());

    let safe_rate = |spec: &TagSpec| spec.safe_ramp.and_then(SafeRamp::rate_per_s);
    let rates = [
        ("ramp", edit.old.ramp_per_s, edit.new.ramp_per_s),
        ("safe_ramp", safe_rate(edit.old), safe_rate(edit.new)),
    ];
    for (key, old, new) in rates {
        if let Some(rate) = old
            && old == new
            && factor > 1.0
        {
            let message = msg!(edit_speeds_ramp, tag, key, factor);
            warnings.about_tag(
                tag,
                message,
                msg!(edit_keep_rate, key, rounded(rate / factor)),
            );
        }
    }
}
