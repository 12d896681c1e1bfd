// The label, the hint and the example of each key in a form. The schema's own descriptions are
// written for site.toml. A label must make sense alone, and an example is typed exactly as it is.

export type KeyText = readonly [label: string, hint?: string, example?: string];

const rangeTexts = (key: string, title: string): Record<string, KeyText> => ({
  [`${key}.codes`]: [`Raw numbers for ${title}`, '', '0x7FFF'],
  [`${key}.words`]: [`Words for ${title}`, '', 'OVER'],
  [`${key}.status`]: [`Status for ${title}`, 'The text of the status field.', '2'],
  [`${key}.value`]: [`Value for ${title}`, 'Turns the report into a good reading of this value.'],
});

const TAG: Record<string, KeyText> = {
  title: ['Title', 'Shown in place of the name.'],
  description: ['Description'],
  type: ['Type'],
  unit: ['Unit', '', 'mbar'],
  scale: ['Scale', 'The raw number is multiplied by it.', '0.1'],
  'scale.exponent': ['Register with the power of ten', '', '40085'],
  offset: ['Offset', 'Added after the scale.', '-273.15'],
  expr: ['Expression', '', 'cryo/chiller-1/flow * 2'],
  labels: ['Labels', 'A word for each code.', '0 = idle\n4 = fault'],

  register: ['Register', 'As in the manual, or like holding:10.', '40011'],
  word_order: ['Word order'],
  byte_order: ['Byte order'],
  bit: ['Bit number', 'Reads one bit. 0 is the lowest.', '3'],
  of: ['Type that holds the bits'],
  read_modify_write: ['Write bits by read and write', 'For a device without function 22.'],
  duration: ['The text is a duration'],
  trim: ['Remove spaces around the text'],
  encoding: ['Text encoding'],

  ask: ['Query', '', 'MEAS:VOLT?'],
  write: ['Write command', '{value} stands for the setpoint.', 'VOLT {value}'],
  then: ['Second command', 'Sent after the write is confirmed.', 'APPLY'],
  require: ['Condition'],
  'require.ask': ['Query before each write', '', ':SOUR:FUNC?'],
  'require.expect': ['Response that allows the write', 'A regular expression.', '^VOLT'],
  reply: ['Response that confirms a write', 'A regular expression.', '^OK'],
  field: ['Field of the response', 'Counted from 1. Empty reads the whole response.', '2'],
  separator: ['Text between the fields', 'Empty means a comma or a semicolon.', '|'],
  parse: ['Pattern of the value', 'A regular expression. Its first group is read.', 'A=(\\S+)'],
  example: ['Sample response', 'From the manual. The review tests the tag against it.', '+1.5E+00'],
  states: ['Words for each value'],
  'states.words': ['Words in the response', '', 'HOLD'],
  'states.value': ['Value that they stand for', '', '0'],
  byte: ['The response is one binary byte'],
  matches: ['Pattern that means on', 'A regular expression.', 'OPL'],
  instead: ['Query in another mode'],
  'instead.ask': ['Query to send in that mode', '', ':SOUR:CURR?'],
  'instead.when': ['Condition for that mode'],
  'instead.when.ask': ['Query for the mode', '', ':SOUR:FUNC?'],
  'instead.when.expect': ['Response in that mode', 'A regular expression.', '^CURR'],
  hex: ['The response is hexadecimal'],
  response_decimals: ['Decimals of the response', 'If the instrument rounds a setpoint.', '2'],
  'status.field': ['Field with the status', 'Counted from 1.', '1'],
  'status.ok': ['Status of a good reading', 'A regular expression.', '0'],

  topic: ['Topic', '', 'weather/roof'],
  json: ['Place in the JSON value', 'A JSON pointer. Empty reads all of it.', '/temperature'],
  time: ['Place of the measuring time', 'A JSON pointer.', '/time'],
  'require.json': ['Place of the required field', 'A JSON pointer.', '/id'],
  'require.is': ['Text of the required field', '', 'sensor-7'],
  publish: ['Topic for commands', '', 'plug/set'],
  payload: ['Message of a command', '{value} stands for the setpoint.', '{"state": {value}}'],
  'reply.topic': ['Topic of the confirmation', '', 'plug/reply'],
  'reply.json': ['Place of the id in the confirmation', 'A JSON pointer.', '/id'],

  pv: ['PV', '', 'BL:E.RBV'],
  node: ['Node id', '', 'ns=2;i=7'],
  method: ['Node id of the method', 'An action calls it.', 'ns=2;i=8'],
  index: ['Element of an array', 'Counted from 0.', '0'],
  monitor: ['Also receive changes between polls'],
  parameter: ['Module and parameter', '', 'cryo:value'],
  command: ['Module and command', 'An action calls it.', 'cryo:stop'],
  pushed: ['The driver pushes the values'],
  x: ['Tag with the x values', 'Another array of this device.', 'wavelengths'],
  block: ['Format of the array'],

  poll: [
    'Polling interval',
    'Empty uses the device’s. With the word off, it is read only on request.',
    '2s',
  ],
  max_age: ['Stale after', 'An older value is marked as uncertain.', '1min'],
  deadband: ['Smallest change to show', 'Alarms and the history get every change.', '0.05'],
  measure_needs_operate: ['Only operators can measure', 'For a reading with a side effect.'],
  'valid.min': ['Lowest plausible reading', 'A lower one is marked as uncertain.'],
  'valid.max': ['Highest plausible reading', 'A higher one is marked as uncertain.'],
  invalid: [
    'Has a code for “no value”',
    'By default, the end of the type’s range, or NaN.',
    '-999',
  ],
  ...rangeTexts('over_range', 'over range'),
  ...rangeTexts('under_range', 'under range'),

  digits: ['Significant digits', '', '4'],
  decimals: ['Decimal places', 'In place of significant digits.', '2'],
  'display.min': ['Start of the axis', 'Empty follows the limits.'],
  'display.max': ['End of the axis', 'Empty follows the limits.'],
  'display.log': ['Logarithmic axis'],

  access: ['Direction'],
  'limits.min': ['Lower limit'],
  'limits.max': ['Upper limit'],
  safe: ['Safe value', 'An interlock writes it when it trips.'],
  'verify.readback': ['Readback', 'The tag that shows that a write took effect.', 'voltage'],
  'verify.tolerance': ['Readback tolerance', 'A smaller difference counts as equal.', '0.1'],
  'verify.relative': ['Relative readback tolerance', 'A fraction of the setpoint.', '0.01'],
  'verify.timeout': ['Time for the readback to follow', '', '30s'],
  ramp: ['Fastest ramp', 'Every setpoint is approached at this rate or slower.', '0.5'],
  ramp_interval: ['Time between the steps of a ramp', '', '1min'],
  safe_ramp: ['Ramp to the safe value', 'A rate, or the word immediate.', '0.5'],
  position: ['Tag that shows where the output is', 'Every ramp starts from it.', 'field'],
  stop: ['Action that stops a move', 'Another tag of this device.', 'halt'],
  done: ['Tag that shows the end of a move', 'It is on while the device is at rest.', 'idle'],
  'done.tag': ['Tag with the state', '', 'state'],
  'done.equals': ['State at rest', '', '0'],
  action: ['Is an action', 'A write that must not be repeated, such as a start.'],
  'action.probe': ['Tag that counts the calls', '', 'starts'],
  'action.within': ['Time until the counter changes', '', '5s'],
  'action.timeout': ['Longest duration of a call', 'For a Python or OPC UA method.', '5min'],
  'action.parameters': ['Names of the parameters', 'For a Python method.', 'position\nspeed'],
  'action.help': ['Text above the action’s form'],
  'action.signature': ['Types of the parameters'],
  'action.signature.name': ['Name of the parameter', '', 'speed'],
  'action.signature.type': ['Type of the parameter'],
  'action.signature.unit': ['Unit of the parameter', '', 'mm'],
  'action.signature.default': ['Default of the parameter', '', '2.5'],
  'action.signature.optional': ['May be omitted'],
  'action.signature.choices': ['Allowed values', '', 'slow\nfast'],
  'action.signature.description': ['Description of the parameter'],
  'action.needs_value': ['A call needs a value'],
  'action.safe': ['Makes the device safe', 'An interlock calls it when it trips.'],
  takeover: ['After a takeover', 'When another node takes over the device.'],
  dangerous: ['Dangerous', 'Held after an unplanned takeover, unless the device has fencing.'],
  setpoint_alarm: ['Alarm if the setpoint is lost'],
  select: ['Select before each write', 'The word on, or how long a selection lasts.', '2min'],
  two_person: ['A second user must approve', 'This needs a selection that lasts long enough.'],

  record: ['Record the history'],
  'record.every': ['Record an unchanged value every', '', '10s'],
  'record.deadband': ['Smallest change to record', '', '0.05'],
  was: ['Former names', 'Their history is shown too. Latest first.', 'cryo/chiller-1/flow'],
  'was.tag': ['Former name', '', 'cryo/chiller-1/flow'],
  'was.factor': ['Factor to the present unit', '', '100'],
};

const DEVICE: Record<string, KeyText> = {
  driver: ['Driver'],
  segment: ['Segment', 'One node controls all devices of a segment.', 'lab'],
  address: ['Address', 'Without a port, the usual one is used.', '10.1.0.41'],
  description: ['Description'],
  unit_id: ['Unit id', 'Selects one of several devices at the address.'],
  poll: ['Polling interval', '', '2s'],
  timeout: ['Time to wait for a response', '', '3s'],
  max_age: ['Stale after', 'An older value is marked as uncertain.', '1min'],
  effect: ['Longest delay of a write', 'More than 0.9 s needs a gate.', '500ms'],
  comm_priority: ['Priority of a lost connection'],
  setpoint_alarm: ['Alarm if a setpoint is lost'],
  exclusive: ['Writes need a control lock'],
  on_lease_loss: ['If the node loses the cluster'],
  watchdog: ['Timeout of the device’s watchdog', 'As it is set on the device.', '10s'],
  'heartbeat.tag': ['Heartbeat tag', 'It is written regularly, for the watchdog.', 'heartbeat'],
  'heartbeat.every': ['Heartbeat interval', '', '2s'],
  alive: ['Tag that shows that the device runs', '', 'running'],
  'alive.tag': ['Tag to watch', '', 'running'],
  'alive.equals': ['Value that it must have', 'Empty means on.', '1'],
  'alive.changes_within': ['Or: it must change within', '', '10s'],
  'alive.also': ['Further conditions'],
  'alive.also.tag': ['Further tag to watch', '', 'unit'],
  'alive.also.equals': ['Value of the further tag', 'Empty means on.', '1'],
  attached_to: ['Nodes that are wired to it', 'No other node opens its address.', 'lab-a'],
  requirements: ['Required units and modes'],
  'requirements.tag': ['Tag with the unit or mode', '', 'unit'],
  'requirements.equals': ['Values that it may have', '', '0'],
  'requirements.tolerance': ['Allowed difference', '', '0.1'],
  'requirements.applies_to': ['Tags that depend on it', '', 'setpoint'],
  'requirements.confirms': ['Only for this reading', 'Empty means always.', 'off'],
  'requirements.remedy': ['What to do otherwise', '', 'select degC at the panel'],
  fence: ['Fencing', 'Blocks late writes of a node that has lost the device.'],
  'fence.register': ['Fence register', 'The first of two in which the device compares.', '40101'],
  'fence.gate': ['Or: address of a gate', '', '10.1.0.9:7502'],
  simulate: ['Simulated model', 'For labkeeper sim.', 'chiller'],
  quirk: ['Simulated deviations', 'For labkeeper sim.'],

  'modbus.loose': ['Accept responses with'],
  'modbus.registers_max': ['Most registers in a request'],
  'modbus.bits_max': ['Most bits in a request'],
  'modbus.gap': ['Unused addresses in a request', 'How many may be read between two tags.'],
  'modbus.write': ['Write functions'],
  'modbus.pause': ['Pause between requests', '', '50ms'],
  'modbus.after_connect': ['Pause after connecting', '', '1s'],
  'modbus.after_timeout': ['Pause after a timeout', '', '2s'],

  'line.ends': ['Line ending', '', '\\r\\n'],
  'line.ends.send': ['Ending of sent lines', '', '\\r'],
  'line.ends.receive': ['Ending of received lines', 'With the prompt, if there is one.', '\\r\\n'],
  'line.silence': ['Silence that ends a response', 'For responses without a line ending.', '50ms'],
  'line.pause': ['Pause before each line', '', '50ms'],
  'line.settle': ['Pause after a write', '', '200ms'],
  'line.enquiry': ['Uses ACK and ENQ', 'The instrument sends data only after an ENQ.'],
  'line.reply': ['Response that confirms a write', 'A regular expression.', '^OK'],
  'line.start': ['Commands after connecting', 'Also sent at a takeover: never reset.', 'SYST:REM'],
  'line.select': ['Command that selects a unit', 'For a GPIB gateway.', '++addr {unit}'],
  'line.identify.ask': ['Query for the identity', '', '*IDN?'],
  'line.identify.expect': ['Expected identity', 'A regular expression.', '^KEITHLEY'],
  'line.errors': ['Error queue'],
  'line.errors.ask': ['Query for the next error', '', 'SYST:ERR?'],
  'line.errors.none': ['Response without an error', 'A regular expression.', '^0'],
  'line.lock.take': ['Request for the instrument’s lock', '', 'SYST:LOCK:REQ?'],
  'line.lock.won': ['Response that grants the lock', 'A regular expression.', '^1'],
  'line.checksum.algorithm': ['Checksum algorithm', '', 'crc16-modbus'],
  'line.checksum.decimal': ['The checksum is decimal'],
  'line.checksum.separator': ['Text before the checksum', '', '*'],
  'line.checksum.skip': ['Bytes that the checksum skips', 'At the start of the line.', '1'],

  user: ['User name'],
  password: ['Secret with the password', 'The name given to labkeeper secret set.', 'broker'],
  tls: ['Encrypt with TLS'],
  online: ['Status message'],
  'online.topic': ['Status topic', '', 'plug/status'],
  'online.is': ['Message while online', '', 'online'],
  'request.topic': ['Topic that requests the state', 'Sent after connecting.', 'plug/get'],
  'request.payload': ['Message that requests the state', 'It must not change the device.'],
  partial: ['Messages may omit unchanged values'],

  fingerprint: ['Fingerprint of the server', 'A probe reports it.'],
  certificate: ['Secret with the client certificate', '', 'opcua-client'],
  security: ['Security'],
  equipment_id: ['Equipment id', 'A probe reports it.'],

  class: ['Python class'],
  link: ['Link to the instrument', '', 'tcp://10.1.0.41:5025'],
  settings: ['Settings of the driver', 'Every viewer can see them.', 'channel = 2'],
  operates: ['What the program may operate', 'By default, its own segment.', 'segment/cryo'],
  open_timeout: ['Time to open the instrument', '', '30s'],
};

const ALARM: Record<string, KeyText> = {
  type: ['Condition'],
  name: ['Name'],
  priority: ['Priority'],
  limit: ['Limit'],
  hihi: ['Very high'],
  hi: ['High'],
  lo: ['Low'],
  lolo: ['Very low'],
  from: ['Compare with', 'Empty uses the tag’s own setpoint.', 'cryo/chiller-1/inlet'],
  per_s: ['Fastest change'],
  over: ['Measured over', '', '1min'],
  value: ['Value'],
  tolerance: ['Allowed difference'],
  settle: ['Time to follow a write', '', '10s'],
  after: ['Time without a reading', '', '1min'],
  expr: ['Expression', '', 'cryo/chiller-1/flow < 2'],
  guidance: ['Guidance', 'What the operator should do.'],
  consequence: ['Consequence', 'What happens if nobody acts.'],
  response_time: ['Time to respond', '', '15min'],
  link: ['Page with more help', '', 'https://wiki.example.org/chiller'],
  deadband: ['Margin to clear', 'How far the value must return past the limit.', '0.5'],
  on_delay: ['Delay before it is raised', 'A shorter condition is ignored.', '10s'],
  off_delay: ['Delay before it clears', '', '30s'],
  re_alarm: ['Announce again after', 'If it is acknowledged and still active.', '1h'],
  class: ['Alarm class', 'It decides about shelving and comments.'],
  suppress_when: ['Suppress while', 'An expression.', 'not cryo/chiller-1/running'],
};

const ROUTE: Record<string, KeyText> = {
  email: ['Email', '', 'ann@lab.example'],
  webhook: ['Webhook', 'Its URL, or the secret that holds it.', 'https://chat.example.org/hook'],
  min_priority: ['Lowest priority'],
  segments: ['Only these segments', 'With none, all alarms are sent.', 'cryo'],
  hours: ['Active hours', 'Empty means always.', 'Mon-Fri 18:00-08:00; Sat-Sun'],
  hours_zone: ['Time zone of the hours', 'The default is UTC.'],
  repeat: ['Repeat every', 'Until the alarm is acknowledged.', '15min'],
  resolved: ['Also send when an alarm ends'],
  together: ['Send several alarms in one message'],
  template: ['Message template', 'JSON. Empty sends the standard format.', '{"text": "{text}"}'],
  headers: ['HTTP headers', '', 'Priority = high'],
  success: ['Response that means success', '', 'ok'],
  priorities: ['Texts for {priority}', 'One for each of the five priorities.', 'high = error'],
  states: [
    'Texts for {state}',
    'For active, acknowledged, cleared and replaced.',
    'cleared = resolve',
  ],
  form: ['Send the template as a form'],
};

const MAIL: Record<string, KeyText> = {
  server: ['SMTP server', '', 'mail.example.org:587'],
  from: ['Sender', '', 'lab@example.org'],
  tls: ['Encrypt with TLS'],
  user: ['User name'],
  password: ['Secret with the password', 'The name given to labkeeper secret set.', 'mail'],
};

/** The texts by form, and then by key. */
export const TEXTS: Record<string, Record<string, KeyText>> = {
  tag: TAG,
  alarm: ALARM,
  device: DEVICE,
  route: ROUTE,
  mail: MAIL,
};

const PRIORITIES = {
  critical: 'Critical',
  high: 'High',
  medium: 'Medium',
  low: 'Low',
  diagnostic: 'Diagnostic: only recorded',
};

/** The texts of the keywords that do not explain themselves, by path. */
export const KEYWORDS: Record<string, Record<string, string>> = {
  'tag.word_order': { big: 'High word first', little: 'Low word first (swapped)' },
  'tag.byte_order': { big: 'High byte first', little: 'Low byte first (swapped)' },
  'tag.block': {
    '': 'Numbers with commas',
    big: 'Binary, big-endian',
    little: 'Binary, little-endian',
  },
  'tag.of': { '': 'u16' },
  'tag.access': { r: 'Read only', rw: 'Read and write', w: 'Write only' },
  'tag.takeover': {
    adopt: 'Keep the device’s value',
    reassert: 'Write the setpoint again',
    safe: 'Write the safe value',
    hold: 'Hold until an operator confirms',
  },
  'alarm.priority': PRIORITIES,
  'route.min_priority': PRIORITIES,
  'route.hours_zone': { site: 'The site’s time zone' },
  'device.comm_priority': PRIORITIES,
  'device.on_lease_loss': {
    hold: 'Write nothing',
    safe: 'Write the safe values',
    stop_polling: 'Leave it to the watchdog',
  },
  'device.fence': {
    lease_only: 'Only the lease',
    single_connection: 'The device serves one connection',
    device_lock: 'The instrument’s lock',
  },
  'device.modbus.loose': { transaction: 'A wrong transaction number', unit: 'A wrong unit id' },
  'device.modbus.write': { auto: 'Automatic', single: '5 and 6', multiple: '15 and 16' },
  'device.security': { encrypted: 'Signed and encrypted', none: 'None' },
};

/** For a key with several notations: the text of the button that leads to each, by its kind. */
export const NOTATIONS: Record<string, Record<string, string>> = {
  'tag.scale': { text: 'Use a fixed factor', table: 'Read it from a register' },
  'tag.invalid': { flag: 'Use the default code', list: 'List the codes' },
  'tag.done.equals': { text: 'Use one state', list: 'List several states' },
  'device.fence': { choice: 'Use another method', table: 'Use a register or a gate' },
  'device.line.ends': { text: 'Use one ending', table: 'Use one for each direction' },
  'route.webhook': { text: 'Type the URL', secret: 'Use a secret' },
};

/** Returns the texts of a path such as `tag.limits.min`. A key without texts gets its own words. */
export function textsOf(path: string): KeyText {
  const [form = '', ...keys] = path.split('.');
  const words = keys.join(' ').replaceAll('_', ' ');
  return TEXTS[form]?.[keys.join('.')] ?? [words.charAt(0).toUpperCase() + words.slice(1)];
}

/** Returns the path of the texts for a key of the site, such as `devices`, `oven`, `poll`. */
export function pathInForm(sitePath: readonly string[]): string {
  const [table, , tags, , alarms] = sitePath;
  const within = (form: string, depth: number) => {
    // A problem can also be about the whole item, or about an element of a list.
    const keys = sitePath.slice(depth).filter((key) => !/^\d+$/.test(key));
    return keys.length > 0 ? [form, ...keys].join('.') : `.${sitePath.at(-1) ?? ''}`;
  };

  if (table === 'mail') return within('mail', 1);
  if (table === 'notify') return within('route', 2);
  if (table !== 'devices') return `.${sitePath.at(-1) ?? ''}`;
  if (tags !== 'tags') return within('device', 2);
  return alarms === 'alarms' ? within('alarm', 6) : within('tag', 4);
}
