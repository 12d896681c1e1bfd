//! A calibration table with linear interpolation. It never extrapolates.

use crate::unit::Unit;
use labkeeper_model::{Message, msg};

/// The points of a `table` call.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Table {
    /// At least two points, in strictly increasing order of x.
    points: Vec<(f64, f64)>,
    pub(crate) x_unit: Unit,
    pub(crate) y_unit: Unit,
}

impl Table {
    /// Creates a table from the constants `x1, y1, x2, y2, ...`. An error is a message and a
    /// remedy.
    pub(crate) fn new(constants: &[(f64, Unit)]) -> Result<Self, (Message, Message)> {
        let (pairs, rest) = constants.as_chunks::<2>();
        if pairs.len() < 2 || !rest.is_empty() {
            return Err((msg!(table_needs_pairs), msg!(usage_table)));
        }

        let x_unit = column_unit(pairs.iter().map(|[x, _]| &x.1))?;
        let y_unit = column_unit(pairs.iter().map(|[_, y]| &y.1))?;

        let mut points: Vec<(f64, f64)> = pairs.iter().map(|[x, y]| (x.0, y.0)).collect();
        let is_increasing = |points: &[(f64, f64)]| points.is_sorted_by(|a, b| a.0 < b.0);
        // A table may be written with decreasing x.
        if !is_increasing(&points) {
            points.reverse();
        }
        if !is_increasing(&points) {
            return Err((msg!(table_not_monotonic), msg!(sort_pairs)));
        }

        Ok(Self {
            points,
            x_unit,
            y_unit,
        })
    }

    /// Returns the interpolated value at `x`, or the reason why there is none.
    pub(crate) fn lookup(&self, x: f64) -> Result<f64, String> {
        let mut intervals = self.points.iter().zip(self.points.iter().skip(1));
        let Some((&(x0, y0), &(x1, y1))) = intervals.find(|(low, high)| low.0 <= x && x <= high.0)
        else {
            let [first, last] = [self.points.first(), self.points.last()]
                .map(|point| point.map_or(0.0, |point| point.0));
            return Err(format!(
                "the input of the table is outside its range of {first} to {last}"
            ));
        };

        let fraction = (x - x0) / (x1 - x0);
        Ok(y0 * (1.0 - fraction) + y1 * fraction)
    }
}

/// Returns the unit of one column. A number without a unit has the unit of the others.
fn column_unit<'a>(units: impl Iterator<Item = &'a Unit>) -> Result<Unit, (Message, Message)> {
    let mut given = units.filter(|unit| !unit.is_any());
    let Some(first) = given.next() else {
        return Ok(Unit::ANY);
    };

    if given.all(|unit| unit == first) {
        Ok(first.clone())
    } else {
        Err((
            msg!(table_column_units_differ),
            msg!(use_one_unit_per_column),
        ))
    }
}
