// The draft of a post, which survives a reload of this tab. If storage is unavailable or full, it
// lasts only as long as the page.
const fallback = {};

function get(key) {
  try { return sessionStorage.getItem(`acts.${key}`) ?? fallback[key] ?? ""; } catch { return fallback[key] ?? ""; }
}

function set(key, value) {
  fallback[key] = value;
  try {
    sessionStorage.removeItem(`acts.${key}`);
    if (value) sessionStorage.setItem(`acts.${key}`, value);
  } catch { /* the fallback has it */ }
}

export const draft = {};
for (const key of ["photo", "caption", "category", "open"]) Object.defineProperty(draft, key, { get: () => get(key), set: (v) => set(key, v) });
