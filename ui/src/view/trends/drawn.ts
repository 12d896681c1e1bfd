// What the parts of the page know of a tag that is drawn.

import type { Labels } from '../../command/entry';
import type { Row, Series } from '../../data/series';

export interface Drawn {
  tag: string;
  unit: string;
  /** Its declared type. */
  type: string;
  labels: Labels;
  /** "Cold head" at "cryostat-1". */
  what: string;
  where: string;
  series: Series;
  commanded: readonly Row[];
  /** Why nothing is told of it; empty if something is. */
  trouble: string;
  /** Whether it is neither put aside nor alone elsewhere. */
  isShown: boolean;
}
