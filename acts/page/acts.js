// The page's cache of acts, with one object per act that is redrawn wherever it is shown, and the
// actions on an act.
import { actURL } from "./address.js";
import * as api from "./api.js";
import { requireSignIn } from "./account.js";
import { confirm, createElement, showToast } from "./ui.js";

const actCache = new Map(); // act ID → act

// cacheAct merges fresh data from the service into the cached act.
export function cacheAct(fresh) {
  const a = Object.assign(actCache.get(fresh.actId) ?? { pendingVote: null }, fresh);
  actCache.set(a.actId, a);
  draw(a);
  return a;
}

export const cachedAct = (id) => actCache.get(id);
export const altText = (a) => a.caption.trim() || `A photo by ${a.username}`;
const votes = (n) => (n === 1 ? "1 vote" : `${n} votes`);

function draw(a) {
  for (const b of document.querySelectorAll(`[data-vote="${a.actId}"]`)) drawVote(b, a);
  for (const p of document.querySelectorAll(`[data-caption="${a.actId}"]`)) p.textContent = a.caption;
}

function drawVote(b, a) {
  const voted = a.pendingVote ?? a.voted;
  const n = a.upvotes + (voted ? 1 : 0) - (a.voted ? 1 : 0);
  b.setAttribute("aria-pressed", voted);
  b.setAttribute("aria-label", `Vote, ${votes(n)} so far`);
  b.textContent = String(n);
}

export function voteButton(a) {
  const b = createElement("button", { type: "button", class: "vote", "data-vote": a.actId, onclick: () => requireSignIn("You need an account to vote.", () => vote(a)) });
  drawVote(b, a);
  return b;
}

// vote toggles the user's vote and shows the result immediately. If the user toggles again in the
// meantime, it keeps sending requests until the service has the last choice.
async function vote(a) {
  const inFlight = a.pendingVote !== null;
  a.pendingVote = !(a.pendingVote ?? a.voted);
  draw(a);
  if (inFlight) return;
  try {
    while (a.pendingVote !== a.voted) {
      const want = a.pendingVote;
      cacheAct({ actId: a.actId, ...await api.vote(a.actId, want), voted: want });
    }
  } catch (e) {
    if (e.status === 401) throw e;
    showToast(`${a.pendingVote ? "Your vote wasn’t counted." : "Your vote wasn’t removed."} ${e.message}`);
  } finally {
    a.pendingVote = null;
    draw(a);
  }
}

// shareLink shares the URL of an act with the phone's share sheet, or copies it to the clipboard.
export async function shareLink(a) {
  const url = new URL(actURL(a.actId), location).href;
  if (navigator.share && matchMedia("(pointer: coarse)").matches) {
    navigator.share({ url, title: altText(a) }).catch(() => {}); // the user cancelled
    return;
  }
  try {
    await navigator.clipboard.writeText(url);
  } catch { // no TLS, or permission denied
    const field = createElement("textarea", { class: "offscreen", readonly: true }, url);
    (document.querySelector("dialog[open]") ?? document.body).append(field);
    field.select();
    const copied = document.execCommand("copy");
    field.remove();
    if (!copied) { showToast(url); return; }
  }
  showToast("Link copied.");
}

// deleteAct asks for confirmation, deletes the act, and returns whether it is gone.
export async function deleteAct(a) {
  if (!await confirm("Delete this photo?", "It will be deleted for everyone. This can’t be undone.", "Delete")) return false;
  try {
    await api.removeAct(a.actId);
  } catch (e) {
    if (!api.isNotFound(e)) {
      showToast(`Couldn’t delete the photo. ${e.message}`);
      return false;
    }
  }
  actCache.delete(a.actId);
  return true;
}
