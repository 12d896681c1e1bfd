import type { DescFile } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { fromOutline } from './outline';
import { outlineOf } from './plugin';

const OURS = Object.values(import.meta.glob<Record<string, DescFile>>('../gen/**/*_pb.js', { eager: true }))
  .flatMap((module) => Object.values(module))
  .filter(({ kind }) => kind === 'file');

/** All that the library knows of a file; what is described elsewhere, by its name. */
function known(file: DescFile): string {
  const elsewhere = ['file', 'parent', 'message', 'enum', 'oneof', 'dependencies'];
  return JSON.stringify(file, (key, value) => (key === 'proto' ? undefined : elsewhere.includes(key) ? String(value) : value), 1);
}

it('the bundle knows of every message what the generated code does', () => {
  expect(OURS.length).toBeGreaterThan(10);
  for (const file of OURS) {
    expect(known(fromOutline(outlineOf(file.proto), file.dependencies))).toBe(known(file));
  }
});

it('the contract has nothing of what the bundle leaves out of the library', () => {
  for (const { name, proto, extensions } of OURS) {
    expect([proto.syntax, extensions, proto.dependency.filter((file) => !file.startsWith('labkeeper/'))], name).toEqual(['proto3', [], []]);
  }
});
