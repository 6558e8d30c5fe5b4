// The list of acts, newest first: all of them, or those of one category or user.
import { altText, cacheAct, cachedAct, voteButton } from "./acts.js";
import { actURL, userURL } from "./address.js";
import * as api from "./api.js";
import { describeTime } from "./time.js";
import { $, createElement, showToast } from "./ui.js";

const imageWait = 2000; // ms that a list waits for the dimensions of its first photos
const eagerCount = 6; // photos that may be visible without scrolling
const retryInterval = 10000; // ms until a list that failed to load is retried
const savedLists = new Map(); // previously shown lists by key, so that Back can restore them
const maxSavedLists = 8;

let list = {}; // category or user
let next; // cursor of the next page
let currentLoad = 0; // incremented for each load, so that superseded loads stop
let loaded = false; // the requested pages have loaded
let timer;

const key = (l) => JSON.stringify([l.category, l.user]);
export const current = () => list;
export const isShown = (l) => currentLoad > 0 && key(l) === key(list);
export const items = () => [...$("acts").querySelectorAll("[data-act]")].map((e) => cachedAct(e.dataset.act)).filter(Boolean);
export const complete = () => loaded && next === undefined;

const skeletonCards = () => Array.from({ length: 6 }, () => createElement("li", { class: "card skeleton", "aria-hidden": "true" }, createElement("div", { class: "shot" })));

// saveList saves the current list and its scroll position.
function saveList() {
  clearTimeout(timer);
  if (!loaded) return;
  savedLists.delete(key(list));
  savedLists.set(key(list), { cards: [...$("acts").children], next, y: scrollY });
  if (savedLists.size > maxSavedLists) savedLists.delete(savedLists.keys().next().value);
}

// clearSavedLists is called when the user changes, or when something is added or deleted.
export const clearSavedLists = () => savedLists.clear();

function showEmpty({ title, text, label, act, picture = false }) {
  $("acts").replaceChildren();
  $("acts").setAttribute("aria-busy", "false");
  $("empty-title").textContent = title;
  $("empty-text").textContent = text;
  $("empty-action").textContent = label;
  $("empty-action").onclick = act;
  $("empty-picture").hidden = !picture;
  $("empty").hidden = false;
  $("more").hidden = true;
}

async function showEmptyState(emptyState) {
  const loadId = currentLoad;
  const what = await emptyState();
  if (loadId === currentLoad) showEmpty(what);
}

// show lists the acts of a category, of a user or of everyone. emptyState describes what to show if
// there are none, and notFoundState what to show if the category or user does not exist.
export async function show(l, { back = false, emptyState, notFoundState, onDrawn }) {
  if (currentLoad > 0) saveList();
  const loadId = ++currentLoad;
  list = l;
  next = undefined;
  loaded = false;
  $("empty").hidden = $("more").hidden = true;
  const old = back && savedLists.get(key(l));
  if (old) {
    next = old.next;
    loaded = true;
    $("acts").setAttribute("aria-busy", "false");
    $("acts").replaceChildren(...old.cards);
    $("more").hidden = next === undefined;
    if (old.cards.length === 0) showEmptyState(emptyState);
    onDrawn(); // affects the page height, so do it before scrolling
    scrollTo(0, old.y);
    return;
  }
  $("acts").setAttribute("aria-busy", "true");
  $("acts").replaceChildren(...skeletonCards());
  scrollTo(0, 0);
  try {
    await load(loadId);
    if (loadId === currentLoad && $("acts").children.length === 0) await showEmptyState(emptyState);
  } catch (e) {
    if (loadId !== currentLoad) return;
    const retry = () => { if (loadId === currentLoad) show(l, { emptyState, notFoundState, onDrawn }); };
    if (e instanceof api.RequestError) {
      showEmpty(notFoundState(e));
    } else {
      showEmpty({ title: "Couldn’t load the photos", text: `${e.reason ?? e.message} We’ll keep trying.`, label: "Try again", act: retry });
      timer = setTimeout(retry, retryInterval);
    }
  }
  if (loadId === currentLoad) onDrawn();
}

async function load(loadId) {
  const response = await api.feed(list, next);
  const listedIds = new Set(next === undefined ? [] : [...$("acts").children].map((e) => e.dataset.act));
  const cards = response.acts.filter((a) => !listedIds.has(a.actId)).map((a, i) => createCard(cacheAct(a), next === undefined && i < eagerCount));
  if (next === undefined) {
    await waitForImages(cards.slice(0, eagerCount));
    if (loadId !== currentLoad) return;
    $("acts").replaceChildren();
  }
  if (loadId !== currentLoad) return;
  next = response.next;
  loaded = true;
  $("acts").append(...cards);
  $("acts").setAttribute("aria-busy", "false");
  $("more").hidden = next === undefined;
}

$("more").addEventListener("click", async () => {
  $("more").disabled = true;
  const last = $("acts").lastElementChild;
  try {
    await load(currentLoad);
    last?.nextElementSibling?.querySelector("a")?.focus({ preventScroll: true });
  } catch (e) {
    showToast(e.message);
  } finally {
    $("more").disabled = false;
  }
});

// retryImage retries an image that failed to load, because the next container may be able to serve
// it.
export function retryImage(img, giveUp) {
  let n = 0;
  img.addEventListener("load", () => { n = 0; });
  img.addEventListener("error", () => {
    if (n === 4) { giveUp(); return; }
    const src = img.src;
    setTimeout(() => { if (img.src === src) img.src = src; }, 300 * 2 ** n++ * (0.75 + Math.random() / 2));
  });
}

// waitForImages waits until the photos have loaded, so that cards can be shown in the right aspect
// ratio.
function waitForImages(cards) {
  const loads = cards.map((c) => new Promise((done) => {
    const img = c.querySelector("img");
    for (const kind of ["load", "error"]) img.addEventListener(kind, done, { once: true });
  }));
  return Promise.race([Promise.all(loads), new Promise((done) => setTimeout(done, imageWait))]);
}

// fitFrame gives the frame the photo's aspect ratio, unless it is already on screen, so that the
// layout does not shift while the user reads.
function fitFrame(frame, img) {
  const box = frame.getBoundingClientRect();
  if (frame.isConnected && box.bottom > 0 && box.top < innerHeight) return;
  const ratio = Math.min(2, Math.max(0.66, img.naturalWidth / img.naturalHeight));
  frame.parentElement.style.setProperty("--ratio", ratio.toFixed(3));
}

// createCard creates the card of an act. Unless eager is set, its photo is loaded lazily.
function createCard(a, eager) {
  const t = describeTime(a.timestamp);
  const img = createElement("img", { alt: altText(a), loading: eager ? "eager" : "lazy" });
  const frame = createElement("a", { class: "shot", href: actURL(a.actId) }, img);
  retryImage(img, () => img.replaceWith(createElement("span", { class: "none" }, "Photo unavailable")));
  img.addEventListener("load", () => fitFrame(frame, img));
  img.srcset = `${api.image(a.actId, 640)} 1x, ${api.image(a.actId, 1280)} 2x`; // 1280 also fills a phone at 3x
  img.src = api.image(a.actId, 640);
  return createElement("li", { class: "card", "data-act": a.actId },
    frame,
    createElement("div", { class: "card-footer" },
      createElement("div", { class: "card-text" },
        createElement("p", { class: "caption", dir: "auto", "data-caption": a.actId }, a.caption),
        createElement("p", { class: "meta" }, createElement("a", { href: userURL(a.username), dir: "auto" }, a.username), " · ", createElement("time", { datetime: t.iso, title: t.exact }, t.relative))),
      voteButton(a)));
}

// prependAct adds the user's new act to the top of the list, if it belongs there.
export async function prependAct(a) {
  if (!loaded || (list.category ?? a.categoryName) !== a.categoryName || (list.user ?? a.username) !== a.username) return false;
  const loadId = currentLoad;
  const c = createCard(cacheAct({ ...a, actId: String(a.actId), upvotes: 0, voted: false }), true);
  await waitForImages([c]);
  if (loadId !== currentLoad) return true;
  $("empty").hidden = true;
  $("acts").prepend(c);
  scrollTo(0, 0);
  return true;
}

// dropAct removes an act from the list.
export function dropAct(id, emptyState) {
  $("acts").querySelector(`[data-act="${id}"]`)?.remove();
  if (complete() && $("acts").children.length === 0) showEmptyState(emptyState);
}

// refresh reloads the vote state of the listed acts after the user has signed in or out.
export async function refresh() {
  clearSavedLists();
  for (const a of items()) cacheAct({ actId: a.actId, voted: false });
  try {
    for (const a of (await api.feed(list, undefined, 100)).acts) if (cachedAct(a.actId)) cacheAct(a);
  } catch { /* the next load will correct it */ }
}
