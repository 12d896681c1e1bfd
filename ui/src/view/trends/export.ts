// Names exported files, and renders a plot as an image with its legend.

import type { Span } from '../../data/series';
import { formatUnit } from '../../format/number';
import { formatDate, formatLocalInput, zoneLabel } from '../../format/time';
import { fontOf, hueOf, resolveColour, token } from './palette';
import { curvesOf, type Lane } from './value-axis';

/** More names would exceed the 255 bytes that a file name may have. */
const NAMED_TAGS_MAX = 3;
const NAME_LENGTH_MAX = 48;

/**
 * Returns a name without an extension, such as "cryostat-1.shield_2026-12-17_162407_to_172407_CET".
 */
export function fileNameOf(tags: readonly string[], { from, to }: Span): string {
  const names = tags
    .slice(0, NAMED_TAGS_MAX)
    .map((tag) => tag.split('/').slice(1).join('.').slice(-NAME_LENGTH_MAX));
  const more = tags.length > NAMED_TAGS_MAX ? [`and_${tags.length - NAMED_TAGS_MAX}_more`] : [];
  const [start = [], end = []] = [from, to].map((time) =>
    formatLocalInput(time).replaceAll(':', '').split('T'),
  );
  const parts = [
    ...names,
    ...more,
    ...start,
    'to',
    ...end.slice(start[0] === end[0] ? 1 : 0),
    zoneLabel(to),
  ];
  return parts.join('_').replace(/[^\w.+-]/g, '');
}

/** Sizes in CSS pixels. */
const MARGIN = 12;
const LINE = 20;

/**
 * Stacks the canvases of the drawn lanes under a heading with the period. Each lane has its legend
 * above it.
 */
export function renderImage(
  lanes: readonly Lane[],
  canvases: readonly HTMLCanvasElement[],
  span: Span,
): Promise<Blob> {
  const drawn = lanes.filter((lane) => curvesOf(lane).length > 0);
  const width = (canvases[0]?.clientWidth ?? 0) + 2 * MARGIN;
  const height = canvases.reduce(
    (sum, canvas) => sum + canvas.clientHeight,
    2 * MARGIN + LINE * (1.5 + drawn.flatMap(curvesOf).length),
  );
  const ratio = devicePixelRatio;
  const image = Object.assign(document.createElement('canvas'), {
    width: width * ratio,
    height: height * ratio,
  });
  const context = image.getContext('2d') as CanvasRenderingContext2D;
  context.scale(ratio, ratio);
  context.fillStyle = token('panel');
  context.fillRect(0, 0, width, height);
  context.font = fontOf(12);
  context.textBaseline = 'middle';
  let y = MARGIN;
  const write = (text: string, left: number, colour = token('ink')) => {
    context.fillStyle = colour;
    context.fillText(text, left, y + LINE / 2, width - left - MARGIN);
  };
  write(`${formatDate(span.from)} to ${formatDate(span.to)}`, MARGIN);
  y += 1.5 * LINE;
  canvases.forEach((canvas, i) => {
    const lane = drawn[i] ?? { traces: [], axes: [] };
    for (const { trace, index } of curvesOf(lane)) {
      const { displayName, tag, unit, settings } = trace;
      context.fillStyle = resolveColour(hueOf(index));
      context.fillRect(MARGIN, y + 3, 16, LINE - 6);
      if (lane.traces.length > 1)
        write(`${index + 1}`, MARGIN + (index < 9 ? 4 : 1), token('panel'));
      write(
        [`${displayName} (${tag})`, formatUnit(unit), settings.isRight && 'right axis']
          .filter(Boolean)
          .join(', '),
        MARGIN + 22,
      );
      y += LINE;
    }
    context.drawImage(canvas, MARGIN, y, canvas.clientWidth, canvas.clientHeight);
    y += canvas.clientHeight;
  });
  return new Promise((resolve, reject) =>
    image.toBlob((blob) => (blob ? resolve(blob) : reject(new Error('The image is too large.')))),
  );
}
