/** Timestamps below this (ten years) are shown as time since a simulation's start, not as dates. */
const FIRST_DATE_MS = 86_400_000 * 3_650;

export function isCalendarTime(atMs: number): boolean {
  return atMs > FIRST_DATE_MS;
}

/** Formats a time as a date with its zone, or as an offset from the start of a simulated run. */
export function dateTimeText(atMs: number): string {
  if (isCalendarTime(atMs))
    return new Date(atMs).toLocaleString([], { dateStyle: 'medium', timeStyle: 'long' });
  return `day ${1 + Math.floor(atMs / 86_400_000)}, ${new Date(atMs).toISOString().slice(11, 19)}`;
}

/** Formats a time of day with its zone, or an offset from the start of a simulated run. */
export function timeOfDayText(atMs: number): string {
  if (!isCalendarTime(atMs)) return dateTimeText(atMs);
  return new Date(atMs).toLocaleTimeString([], { timeStyle: 'long' });
}

/** The name of the browser's time zone at that time, such as "PST". */
export function timeZoneText(atMs: number): string {
  const parts = new Intl.DateTimeFormat([], { timeZoneName: 'short' }).formatToParts(atMs);
  return parts.find(({ type }) => type === 'timeZoneName')!.value;
}
