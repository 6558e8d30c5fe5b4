// Converts between the API's timestamps, which are in UTC, and readable times in the user's time
// zone.
const pad2 = (n) => String(n).padStart(2, "0");

// formatTimestamp formats a date for the API: DD-MM-YYYY:SS-MM-HH, seconds first.
export const formatTimestamp = (d) => `${pad2(d.getUTCDate())}-${pad2(d.getUTCMonth() + 1)}-${d.getUTCFullYear()}:${pad2(d.getUTCSeconds())}-${pad2(d.getUTCMinutes())}-${pad2(d.getUTCHours())}`;

const day = 86400;
const steps = [["year", 365 * day], ["month", 30 * day], ["week", 7 * day], ["day", day], ["hour", 3600], ["minute", 60]];

// describeTime returns a timestamp as a relative time, and as an exact one for the tooltip. Clocks
// differ, and other clients send local time, so anything less than a day ahead counts as "just
// now".
export function describeTime(text) {
  const m = /^(\d\d)-(\d\d)-(\d{4}):(\d\d)-(\d\d)-(\d\d)$/.exec(text);
  if (!m) return { relative: text, exact: text };
  const d = new Date(Date.UTC(+m[3], +m[2] - 1, +m[1], +m[6], +m[5], +m[4]));
  const exact = d.toLocaleString("en-GB", { dateStyle: "long", timeStyle: "short" });
  return { relative: relative(d), exact, iso: d.toISOString() };
}

function relative(d) {
  const ago = (Date.now() - d) / 1000;
  if (ago < -day) return d.toLocaleDateString("en-GB", { dateStyle: "long" });
  const step = steps.find(([, s]) => ago >= s);
  return step ? new Intl.RelativeTimeFormat("en", { numeric: "auto" }).format(-Math.floor(ago / step[1]), step[0]) : "just now";
}
