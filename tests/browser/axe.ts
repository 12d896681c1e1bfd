// Accessibility checks with axe-core.

import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import type { LabPage } from './lab-page';

const AXE = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

interface Violation {
  id: string;
  nodes: { html: string }[];
}

/** Returns the axe-core violations of the current page. */
export async function violations(lab: LabPage): Promise<string[]> {
  if (!(await lab.page.evaluate(() => 'axe' in globalThis))) await lab.page.evaluate(AXE);
  const found = await lab.page.evaluate(async () => {
    const { axe } = globalThis as unknown as {
      axe: { run(options: object): Promise<{ violations: Violation[] }> };
    };
    // Without this option, axe also describes every element that passes.
    return (await axe.run({ resultTypes: ['violations'] })).violations;
  });
  return found.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html).join(' ')}`);
}
