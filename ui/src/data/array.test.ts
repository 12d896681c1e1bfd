import { describe, expect, it } from 'vitest';
import { curveOf, decodeArray, imageOf, WIDTH } from './array';

const body = (header: object, ...bytes: number[]) =>
  new Uint8Array([...new TextEncoder().encode(`${JSON.stringify(header)}\n`), ...bytes]).buffer;

describe('an array response', () => {
  const header = { element: 'i16', shape: [2], reading: { sample: { timeUnixNs: '5000000' } } };

  it('is decoded, even if its data contains a line feed', () => {
    expect(decodeArray(body(header, 10, 0, 255, 255))).toEqual({
      shape: [2],
      values: new Int16Array([10, -1]),
      timeMs: 5,
    });
  });

  it('has no array if the owner has none, and is rejected if it is incomplete', () => {
    expect(decodeArray(body({ reading: {} }))).toBeUndefined();
    expect(() => decodeArray(body(header, 10, 0))).toThrow('incomplete');
  });
});

describe('the curve of an array', () => {
  it('keeps a peak of one point among a million, in a path of bounded size', () => {
    const values = new Float32Array(1_000_000);
    values[250_000] = 10;
    const { path, y } = curveOf(values);
    expect([y.bottom, y.top]).toEqual([0, 10]);
    expect(path).toContain('L250 100.0V0.0');
    expect(path.split('V')).toHaveLength(WIDTH + 2);
  });

  it('places points by their x values, and is interrupted by NaN', () => {
    const { path, x } = curveOf([0, 10, NaN, 5], [400, 410, 450, 500]);
    expect([x.bottom, x.top]).toEqual([400, 500]);
    expect(path).toBe('M0 100.0V100.0L100 0.0V0.0M1000 50.0V50.0');
  });

  it('is empty for an empty array', () => {
    expect(curveOf([]).path).toBe('');
  });
});

describe('the image of an array', () => {
  it('shows the brightest value of each pixel', () => {
    const image = imageOf({ shape: [1, 6], values: [0, 0, 0, 8, NaN, NaN], timeMs: 0 }, 3);
    expect([...image.pixels]).toEqual([0, 0, 0, 255, 255, 255, 255, 255, 0, 0, 0, 0]);
    expect([image.width, image.height, image.bottom, image.top]).toEqual([3, 1, 0, 8]);
  });
});
