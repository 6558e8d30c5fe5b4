// Acts as this page knows them: one object for each, drawn wherever it is shown. And what
// can be done with one.
import { toAct } from "./address.js";
import * as api from "./api.js";
import { needName } from "./account.js";
import { confirm, make, say } from "./ui.js";

const known = new Map(); // number → act

// know takes what the service says of an act now.
export function know(fresh) {
  const a = Object.assign(known.get(fresh.actId) ?? { wanted: null }, fresh);
  known.set(a.actId, a);
  draw(a);
  return a;
}

export const find = (id) => known.get(id);
export const words = (a) => a.caption.trim() || `A photo by ${a.username}`;
const votes = (n) => (n === 1 ? "1 vote" : `${n} votes`);

function draw(a) {
  for (const b of document.querySelectorAll(`[data-vote="${a.actId}"]`)) drawVote(b, a);
  for (const p of document.querySelectorAll(`[data-caption="${a.actId}"]`)) p.textContent = a.caption;
}

function drawVote(b, a) {
  const mine = a.wanted ?? a.voted;
  const n = a.upvotes + (mine ? 1 : 0) - (a.voted ? 1 : 0);
  b.setAttribute("aria-pressed", mine);
  b.setAttribute("aria-label", `Vote, ${votes(n)} so far`);
  b.textContent = String(n);
}

export function voteButton(a) {
  const b = make("button", { type: "button", class: "vote", "data-vote": a.actId, onclick: () => needName("You need an account to vote.", () => vote(a)) });
  drawVote(b, a);
  return b;
}

// vote gives one's vote or takes it back. It shows at once; whatever is pressed meanwhile, the
// service hears what is wanted in the end.
async function vote(a) {
  const underway = a.wanted !== null;
  a.wanted = !(a.wanted ?? a.voted);
  draw(a);
  if (underway) return;
  try {
    while (a.wanted !== a.voted) {
      const want = a.wanted;
      know({ actId: a.actId, ...await api.vote(a.actId, want), voted: want });
    }
  } catch (e) {
    if (e.status === 401) throw e;
    say(`${a.wanted ? "Your vote wasn’t counted." : "Your vote wasn’t removed."} ${e.message}`);
  } finally {
    a.wanted = null;
    draw(a);
  }
}

// link gives the address of an act to somebody else: by the phone's own ways, or to paste.
export async function link(a) {
  const url = new URL(toAct(a.actId), location).href;
  if (navigator.share && matchMedia("(pointer: coarse)").matches) {
    navigator.share({ url, title: words(a) }).catch(() => {}); // thought better of it
    return;
  }
  try {
    await navigator.clipboard.writeText(url);
  } catch { // without TLS, or forbidden
    const field = make("textarea", { class: "aside", readonly: true }, url);
    (document.querySelector("dialog[open]") ?? document.body).append(field);
    field.select();
    const copied = document.execCommand("copy");
    field.remove();
    if (!copied) { say(url); return; }
  }
  say("Link copied.");
}

// remove asks, and says whether the act is gone.
export async function remove(a) {
  if (!await confirm("Delete this photo?", "It will be deleted for everyone. This can’t be undone.", "Delete")) return false;
  try {
    await api.removeAct(a.actId);
  } catch (e) {
    if (!api.isGone(e)) {
      say(`Couldn’t delete the photo. ${e.message}`);
      return false;
    }
  }
  known.delete(a.actId);
  return true;
}
