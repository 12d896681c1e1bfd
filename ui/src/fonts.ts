// Loads the UI's own fonts, so that its layout is the same on every computer. They are imported
// here and not in `style.css`, because the bundler lists only the licences of packages that the
// script imports.

import mono from 'firacode/distr/woff2/FiraCode-Regular.woff2';
import sans from 'source-sans/WOFF2/VF/SourceSans3VF-Upright.ttf.woff2';

/**
 * How long the UI waits for its fonts, in ms. They take 4 s at 0.6 Mbit/s. After that it starts
 * with the system's fonts, because its node may have frozen.
 */
const FONTS_MS_MAX = 5_000;

/**
 * Resolves when the fonts have loaded, failed or timed out. A canvas is not repainted when a font
 * arrives, so call this before mounting.
 */
export async function loadFonts(): Promise<void> {
  // Source Sans has smaller letters than most fonts of the same size.
  const sansOptions = { display: 'swap', weight: '200 900', sizeAdjust: '110%' } as const;
  const faces = [
    new FontFace('Source Sans 3', `url("${sans}")`, sansOptions),
    new FontFace('Fira Code', `url("${mono}")`, { display: 'swap' }),
  ];
  for (const face of faces) document.fonts.add(face);
  await Promise.race([
    Promise.allSettled(faces.map((face) => face.load())),
    new Promise((resolve) => setTimeout(resolve, FONTS_MS_MAX)),
  ]);
}
