// The background image of a drawing. It is shown only as `<img src="data:...">`, where the scripts
// of an SVG file cannot run.

import { base64Encode } from '@bufbuild/protobuf/wire';

/** The largest image that a site stores. */
export const IMAGE_BYTES_MAX = 512 * 1024;

/**
 * Returns the `data:` URL of an image. The type is taken from the first bytes, and every file that
 * is not PNG or JPEG is read as SVG.
 */
export function dataUrlOf(bytes: Uint8Array): string {
  const type =
    bytes[0] === 0x89 ? 'png' : bytes[0] === 0xff && bytes[1] === 0xd8 ? 'jpeg' : 'svg+xml';
  return `data:image/${type};base64,${base64Encode(bytes)}`;
}

/**
 * Reads a file that the user chose. Throws an error with a message for the user if it is too large
 * or cannot be shown.
 */
export async function readImage(file: File): Promise<Uint8Array> {
  if (file.size > IMAGE_BYTES_MAX)
    throw new Error(
      `${file.name} has ${Math.ceil(file.size / 1024)} KiB, and the limit is 512 KiB. Choose a smaller image.`,
    );
  const bytes = new Uint8Array(await file.arrayBuffer());
  const image = new Image();
  image.src = dataUrlOf(bytes);
  const unreadable = new Error(
    `${file.name} is not an SVG, PNG or JPEG image. Choose another file.`,
  );
  await image.decode().catch(() => Promise.reject(unreadable));
  return bytes;
}
