// The list of acts, newest first: of all, of a category or of a person.
import { find, know, voteButton, words } from "./acts.js";
import { toAct, toPerson } from "./address.js";
import * as api from "./api.js";
import { when } from "./time.js";
import { $, make, say } from "./ui.js";

const patience = 2000; // ms, that a list waits for the shapes of its first photos
const first = 6; // photos that may be on the first screen
const again = 10000; // ms, until a list that could not be had is asked for by itself
const kept = new Map(); // lists that were left, by their key: "Back" finds them as they were
const keep = 8;

let list = {}; // category or user
let next; // cursor of what is older
let run = 0; // a load that was overtaken stops
let whole = false; // the list has come, as far as it was asked for
let timer;

const key = (l) => JSON.stringify([l.category, l.user]);
export const current = () => list;
export const isShown = (l) => run > 0 && key(l) === key(list);
export const items = () => [...$("acts").querySelectorAll("[data-act]")].map((e) => find(e.dataset.act)).filter(Boolean);
export const complete = () => whole && next === undefined;

const ghosts = () => Array.from({ length: 6 }, () => make("li", { class: "card ghost", "aria-hidden": "true" }, make("div", { class: "shot" })));

// leave remembers the list that is shown, and where one stands in it.
function leave() {
  clearTimeout(timer);
  if (!whole) return;
  kept.delete(key(list));
  kept.set(key(list), { cards: [...$("acts").children], next, y: scrollY });
  if (kept.size > keep) kept.delete(kept.keys().next().value);
}

// forget what was left: somebody else looks now, or something is gone.
export const forget = () => kept.clear();

function empty({ title, text, label, act, picture = false }) {
  $("acts").replaceChildren();
  $("acts").setAttribute("aria-busy", "false");
  $("empty-title").textContent = title;
  $("empty-text").textContent = text;
  $("empty-do").textContent = label;
  $("empty-do").onclick = act;
  $("empty-picture").hidden = !picture;
  $("empty").hidden = false;
  $("more").hidden = true;
}

async function sayNothing(nothing) {
  const mine = run;
  const what = await nothing();
  if (mine === run) empty(what);
}

// show lists the acts of a category, of a person or of all. nothing says what stands there
// when there are none; gone, when there is no such category or person.
export async function show(l, { back = false, nothing, gone, drawn }) {
  if (run > 0) leave();
  const mine = ++run;
  list = l;
  next = undefined;
  whole = false;
  $("empty").hidden = $("more").hidden = true;
  const old = back && kept.get(key(l));
  if (old) {
    next = old.next;
    whole = true;
    $("acts").setAttribute("aria-busy", "false");
    $("acts").replaceChildren(...old.cards);
    $("more").hidden = next === undefined;
    if (old.cards.length === 0) sayNothing(nothing);
    drawn(); // its height counts
    scrollTo(0, old.y);
    return;
  }
  $("acts").setAttribute("aria-busy", "true");
  $("acts").replaceChildren(...ghosts());
  scrollTo(0, 0);
  try {
    await load(mine);
    if (mine === run && $("acts").children.length === 0) await sayNothing(nothing);
  } catch (e) {
    if (mine !== run) return;
    const retry = () => { if (mine === run) show(l, { nothing, gone, drawn }); };
    if (e instanceof api.Refused) {
      empty(gone(e));
    } else {
      empty({ title: "Couldn’t load the photos", text: `${e.why ?? e.message} We’ll keep trying.`, label: "Try again", act: retry });
      timer = setTimeout(retry, again);
    }
  }
  if (mine === run) drawn();
}

async function load(mine) {
  const answer = await api.feed(list, next);
  const have = new Set(next === undefined ? [] : [...$("acts").children].map((e) => e.dataset.act));
  const cards = answer.acts.filter((a) => !have.has(a.actId)).map((a, i) => card(know(a), next === undefined && i < first));
  if (next === undefined) {
    await shaped(cards.slice(0, first));
    if (mine !== run) return;
    $("acts").replaceChildren();
  }
  if (mine !== run) return;
  next = answer.next;
  whole = true;
  $("acts").append(...cards);
  $("acts").setAttribute("aria-busy", "false");
  $("more").hidden = next === undefined;
}

$("more").addEventListener("click", async () => {
  $("more").disabled = true;
  const last = $("acts").lastElementChild;
  try {
    await load(run);
    last?.nextElementSibling?.querySelector("a")?.focus({ preventScroll: true });
  } catch (e) {
    say(e.message);
  } finally {
    $("more").disabled = false;
  }
});

// patient asks again for a picture that did not come: the next container may have it.
export function patient(img, giveUp) {
  let n = 0;
  img.addEventListener("load", () => { n = 0; });
  img.addEventListener("error", () => {
    if (n === 4) { giveUp(); return; }
    const src = img.src;
    setTimeout(() => { if (img.src === src) img.src = src; }, 300 * 2 ** n++ * (0.75 + Math.random() / 2));
  });
}

// shaped waits until photos have come far enough to be shown in their own shape.
function shaped(cards) {
  const come = cards.map((c) => new Promise((done) => {
    const img = c.querySelector("img");
    for (const kind of ["load", "error"]) img.addEventListener(kind, done, { once: true });
  }));
  return Promise.race([Promise.all(come), new Promise((done) => setTimeout(done, patience))]);
}

// fit gives the frame the photo's shape, unless that is on the screen already: nothing moves
// under the eyes of who reads.
function fit(frame, img) {
  const box = frame.getBoundingClientRect();
  if (frame.isConnected && box.bottom > 0 && box.top < innerHeight) return;
  const ratio = Math.min(2, Math.max(0.66, img.naturalWidth / img.naturalHeight));
  frame.parentElement.style.setProperty("--ratio", ratio.toFixed(3));
}

// card of an act; its photo is asked for now, or when somebody comes near.
function card(a, now) {
  const t = when(a.timestamp);
  const img = make("img", { alt: words(a), loading: now ? "eager" : "lazy" });
  const frame = make("a", { class: "shot", href: toAct(a.actId) }, img);
  patient(img, () => img.replaceWith(make("span", { class: "none" }, "Photo unavailable")));
  img.addEventListener("load", () => fit(frame, img));
  img.srcset = `${api.image(a.actId, 640)} 1x, ${api.image(a.actId, 1280)} 2x`; // 1280 also fills a phone at 3x
  img.src = api.image(a.actId, 640);
  return make("li", { class: "card", "data-act": a.actId },
    frame,
    make("div", { class: "under" },
      make("div", { class: "words" },
        make("p", { class: "caption", dir: "auto", "data-caption": a.actId }, a.caption),
        make("p", { class: "meta" }, make("a", { href: toPerson(a.username), dir: "auto" }, a.username), " · ", make("time", { datetime: t.iso, title: t.exact }, t.words))),
      voteButton(a)));
}

// added puts one's own new act in front, where it belongs to what is shown.
export async function added(a) {
  if (!whole || (list.category ?? a.categoryName) !== a.categoryName || (list.user ?? a.username) !== a.username) return false;
  const mine = run;
  const c = card(know({ ...a, actId: String(a.actId), upvotes: 0, voted: false }), true);
  await shaped([c]);
  if (mine !== run) return true;
  $("empty").hidden = true;
  $("acts").prepend(c);
  scrollTo(0, 0);
  return true;
}

// removed takes an act out of the list.
export function removed(id, nothing) {
  $("acts").querySelector(`[data-act="${id}"]`)?.remove();
  if (complete() && $("acts").children.length === 0) sayNothing(nothing);
}

// refresh asks what the acts that are listed are to who has just signed in or out.
export async function refresh() {
  forget();
  for (const a of items()) know({ actId: a.actId, voted: false });
  try {
    for (const a of (await api.feed(list, undefined, 100)).acts) if (find(a.actId)) know(a);
  } catch { /* the next look will tell */ }
}
