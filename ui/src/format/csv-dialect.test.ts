import { afterEach, expect, it } from 'vitest';
import { csvDialects, isTitleOf, toDialect } from './csv-dialect';
import { zone } from './zone.svelte';

const MARK = String.fromCharCode(0xfeff);
const CSV = 'r [µΩ],remark,array\n12.125,1.10,"[1.5,2]"\n-1.5e-9,"a;""b""\nc",\n';
const isNumber = (title: string) => !isTitleOf(title, 'remark');

it('leaves a plain file as it is', () => expect(toDialect(CSV, 'plain', isNumber)).toBe(CSV));

it('gives numbers a decimal comma, and changes no text', () => {
  expect(toDialect(CSV, 'comma', isNumber)).toBe(
    `${MARK}r [µΩ];remark;array\r\n12,125;1.10;[1.5,2]\r\n-1,5e-9;"a;""b""\nc";\r\n`,
  );
});

it('keeps the cells for a spreadsheet with a decimal point', () => {
  expect(toDialect('a,b\n1.5,"x,y"\n2,', 'point', isNumber)).toBe(
    `${MARK}a,b\r\n1.5,"x,y"\r\n2,\r\n`,
  );
});

afterEach(() => Object.assign(zone, { choice: 'site', site: '' }));

it('gives times the displayed zone, and changes no text', () => {
  Object.assign(zone, { choice: 'site', site: 'Europe/Berlin' });
  const rows = ['2027-01-02T21:00:00.000Z', '2027-07-02T21:00:00.250Z'];
  const csv = `time,remark\n${rows.map((time) => `${time},${time}\n`).join('')}`;

  expect(toDialect(csv, 'comma', isNumber).split('\r\n').slice(1, 3)).toEqual([
    `2027-01-02 22:00:00;${rows[0]}`,
    `2027-07-02 23:00:00,250;${rows[1]}`,
  ]);
});

it.each([
  ['de-DE', 'comma'],
  ['en-GB', 'point'],
  ['de-CH', 'swiss'],
])('offers %s its own spreadsheet first', (locale, name) => {
  expect(csvDialects(locale)[1]?.name).toBe(name);
});
