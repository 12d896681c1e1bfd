// Resolves the theme's colours for a canvas, which cannot use CSS variables.

import { createSubscriber } from 'svelte/reactivity';

/** The colours of curves that share a lane. They are muted, and the curves are also numbered. */
const HUES = [
  'var(--live)',
  'light-dark(#5a6b1f, #b5c97a)',
  'light-dark(#8a4570, #dba0c6)',
  'light-dark(#3d4a52, #ccd4d9)',
  'light-dark(#86522d, #dfb094)',
];

/** Returns the CSS colour of a lane's curve. */
export function hueOf(index: number): string {
  return HUES[index % HUES.length] as string;
}

const resolved = new Map<string, string>();

const followTheme = createSubscriber((update) => {
  const onchange = () => {
    resolved.clear();
    update();
  };
  resolved.clear();
  const [system, chosen] = [
    matchMedia('(prefers-color-scheme: dark)'),
    new MutationObserver(onchange),
  ];
  system.addEventListener('change', onchange);
  chosen.observe(document.documentElement, { attributeFilter: ['data-theme'] });
  return () => {
    system.removeEventListener('change', onchange);
    chosen.disconnect();
  };
});

/** Resolves a CSS colour. An effect that calls this runs again when the theme changes. */
export function resolveColour(css: string): string {
  followTheme();
  if (!resolved.has(css)) {
    const probe = document.body.appendChild(document.createElement('i'));
    probe.style.setProperty('forced-color-adjust', 'none');
    probe.style.color = css;
    resolved.set(css, getComputedStyle(probe).color);
    probe.remove();
  }
  return resolved.get(css) as string;
}

/** Resolves a colour token of `style.css`. */
export function token(name: string): string {
  return resolveColour(`var(--${name})`);
}

/** Returns the font of labels on a canvas. */
export function fontOf(pixels: number): string {
  return `${pixels}px 'Source Sans 3', 'Fira Code', sans-serif`;
}
