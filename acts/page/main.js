// The page: what the address names is on screen.
import { learn, me, onAccount } from "./account.js";
import { go, here, onArrive, toCategory } from "./address.js";
import * as api from "./api.js";
import { drawCategories, fullest, loadCategories, mayRemove, removeCategory, shownAs, size } from "./categories.js";
import * as feed from "./feed.js";
import * as photo from "./photo.js";
import { onSent, openPost, resume } from "./post.js";
import { $, reach } from "./ui.js";

api.onWait((text) => { if (text) reach($("net")); $("net").textContent = text; $("net").hidden = text === ""; });

let lacking = false; // the categories could not be had

function title({ category, user }) {
  if (category !== undefined) return shownAs(category);
  if (user !== undefined) return user === me.name ? "My photos" : `Photos by ${user}`;
  return "People share photos of good deeds they see";
}

// drawHeading says what list is shown.
function drawHeading() {
  const list = feed.current();
  const n = size(list.category);
  $("title").textContent = title(list);
  $("count").textContent = n === undefined ? "" : n === 1 ? "1 photo" : `${n} photos`;
  $("category-remove").hidden = n === undefined || !mayRemove(feed.items(), feed.complete());
  if (!here().act) document.title = list.category === undefined && list.user === undefined ? "SelfieLessActs" : `${title(list)} · SelfieLessActs`;
}

const share = { label: "Share a good deed", act: () => $("post-open").click() };

// nothing to list is said with what one can do about it.
async function nothing() {
  const { category, user } = feed.current();
  if (category !== undefined && size(category) === undefined) await loadNames();
  if (category !== undefined && size(category) === undefined) return gone();
  if (user !== undefined && user !== me.name) return { title: "Nothing here", text: `${user} hasn’t shared any photos yet.`, label: "See the newest photos", act: () => go("/") };
  if (category !== undefined || user !== undefined) return { ...share, title: "Nothing here yet", text: "Seen someone do something kind? Share a photo." };
  return { ...share, title: "Be the first", text: "Seen someone do something kind? Share a photo so others can see it too.", picture: true };
}

function gone() {
  const { category, user } = feed.current();
  const what = category !== undefined ? `The category “${category}” no longer exists.` : `The user ${user} no longer exists.`;
  return { title: "Not found", text: what, label: "See the newest photos", act: () => go("/") };
}

// drawn: a list has come. What could not be had before can be had now.
function drawn() {
  drawHeading();
  learn();
  if (lacking) loadNames();
}

function arrive(back) {
  const { act, ...list } = here();
  if (!feed.isShown(list) || !(back || act)) feed.show(list, { back, nothing, gone, drawn });
  drawHeading();
  drawCategories(list.user === undefined ? list.category ?? "" : undefined);
  photo.look(act);
}

async function loadNames() {
  lacking = false;
  try {
    await loadCategories();
  } catch {
    lacking = true; // as the list says, which goes on trying
  }
  drawCategories(feed.current().user === undefined ? feed.current().category ?? "" : undefined);
  drawHeading();
}

onArrive(arrive);
learn();
arrive(false);
loadNames().then(resume);

onAccount((signed) => {
  drawHeading();
  photo.draw();
  if (signed) feed.refresh().then(drawHeading);
});

onSent(async (act) => {
  feed.forget();
  loadNames();
  if (!await feed.added(act)) go(toCategory(act.categoryName));
});

photo.onRemoved((a) => {
  feed.forget();
  feed.removed(a.actId, nothing);
  loadNames();
});

$("post-open").addEventListener("click", () => openPost(feed.current().category ?? fullest()));
$("category-remove").addEventListener("click", async () => {
  if (!await removeCategory(feed.current().category)) return;
  feed.forget();
  go("/");
  loadNames();
});
