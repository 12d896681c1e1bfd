// Follows two columns of a run. Each call fetches only the rows that are new.

import type { runsApi } from '../api/runs';
import { numbersOf, ReducedCurve } from '../data/run-curve';
import type { RunColumn } from '../gen/labkeeper/v1/run_data_pb.js';

/**
 * The columns of a plot. Without `x`, the horizontal axis has the number of the row, or the index
 * in the array.
 */
export interface RunAxes {
  x: RunColumn | undefined;
  y: RunColumn;
}

export interface RunCurve {
  x: number[];
  y: number[];
  /** Whether the curve has only the extremes of a longer one. */
  isReduced: boolean;
  /** Why the run has no curve, or an empty string. */
  problem: string;
  /** The number of rows that are still to be fetched. */
  rowsLeft: number;
  /** Whether the curve cannot change any more. */
  isFinal: boolean;
}

/** Returns the run's column, if it has the same name, kind and unit as the one on the axis. */
function matching(columns: readonly RunColumn[], wanted: RunColumn): RunColumn | undefined {
  return columns.find(
    ({ name, unit, array }) =>
      name === wanted.name && unit === wanted.unit && array === wanted.array,
  );
}

export class RunRows {
  private curve = new ReducedCurve();
  private attempt: number | undefined;
  private firstTime = NaN;
  private latest: RunCurve | undefined;

  /** `row` selects the waveform of an array column, from 0. Without it, that is the latest one. */
  constructor(
    private readonly api: Pick<ReturnType<typeof runsApi>, 'rows'>,
    private readonly id: bigint,
    private readonly axes: RunAxes,
    private readonly row?: number,
  ) {}

  /** Fetches the next page, and returns the curve so far. Calls must not overlap. */
  async fetch(): Promise<RunCurve> {
    if (!this.latest?.isFinal)
      this.latest = await (this.axes.y.array ? this.fetchWaveform() : this.fetchPage());
    return this.latest;
  }

  private async fetchPage(): Promise<RunCurve> {
    const firstRow = this.curve.count;
    const page = await this.api.rows(this.id, { first_row: `${firstRow}`, without_arrays: 'true' });
    const isReplaced = firstRow > 0 && page.attempt !== this.attempt;
    this.attempt = page.attempt;
    // A process that has taken the run over may have replaced rows.
    if (isReplaced) {
      [this.curve, this.firstTime] = [new ReducedCurve(), NaN];
      return this.fetchPage();
    }
    const [x, y] = [this.axes.x, this.axes.y].map((axis) => axis && matching(page.columns, axis));
    const [xs, ys] = [x, y].map((column) => (column ? numbersOf(column) : []));
    for (let at = 0; at < page.pageRows; at++) {
      const across = this.axes.x ? (xs?.[at] ?? NaN) : firstRow + at + 1;
      if (Number.isNaN(this.firstTime)) this.firstTime = across;
      this.curve.add(x?.element === 'time' ? across - this.firstTime : across, ys?.[at] ?? NaN);
    }
    const rowsLeft = Math.max(0, Number(page.rowCount) - this.curve.count);
    return this.result(page.columns, rowsLeft, page.ended && rowsLeft === 0);
  }

  private async fetchWaveform(): Promise<RunCurve> {
    const { columns, rowCount, ended } = await this.api.rows(this.id, { limit: '0' });
    const row = this.row ?? Number(rowCount) - 1;
    const read = async (axis: RunColumn | undefined) => {
      if (!axis || !matching(columns, axis) || row < 0 || row >= rowCount) return [];
      return (
        await this.api.rows(this.id, { column: axis.name, first_row: `${row}`, limit: '1' })
      ).columns.flatMap(numbersOf);
    };
    const [xs, ys] = await Promise.all([read(this.axes.x), read(this.axes.y)]);
    this.curve = new ReducedCurve();
    ys.forEach((y, at) => this.curve.add(this.axes.x ? (xs[at] ?? NaN) : at, y));
    return this.result(columns, 0, ended);
  }

  private result(columns: readonly RunColumn[], rowsLeft: number, isFinal: boolean): RunCurve {
    const missing = [this.axes.x, this.axes.y].find((axis) => axis && !matching(columns, axis));
    const problem = missing
      ? `Run ${this.id} has no column ${missing.name}${missing.unit && ` in ${missing.unit}`}.`
      : '';
    return { ...this.curve.points(), isReduced: this.curve.isReduced, problem, rowsLeft, isFinal };
  }
}
