// Checks a typed duration. The nodes and the Python package accept the same texts.

const UNIT = 'ms|s|sec|m|min|h|d|w|(?:second|minute|hour|day|week)s?';
const DURATION = new RegExp(`^(?:\\d+(?:\\.\\d+)? *(?:${UNIT})(?![a-z]) *)+$`);

/** Returns why a text is not a duration, or an empty string. */
export function durationProblem(typed: string): string {
  const text = typed.trim();
  if (DURATION.test(text)) return '';

  const withPoints = text.replaceAll(',', '.');
  if (DURATION.test(withPoints)) return `Type it with a point: ${withPoints}`;
  return 'Type a duration with its unit, such as 90s, 1.5h or 1h 30min.';
}
