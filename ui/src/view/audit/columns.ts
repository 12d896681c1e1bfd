// The columns of the audit table. Text may be truncated, because the opened entry shows all of it.

import type { Column } from '../../data/columns';
import { zoneLabel } from '../../format/time';

export type AuditColumn = 'what' | 'when' | 'who' | 'how';

export const auditColumns = (): readonly Column<AuditColumn>[] => [
  { name: 'what', title: 'What', digits: 24, fullDigits: 44 },
  { name: 'when', title: `When, ${zoneLabel()}`, digits: 10, fullDigits: 10 },
  { name: 'who', title: 'Who', digits: 10, fullDigits: 12 },
  { name: 'how', title: 'Detail', digits: 24 },
];
