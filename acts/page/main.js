// The page's entry point. It shows whatever the URL identifies.
import { loadSession, me, onAccountChange, onPhotosRemoved } from "./account.js";
import { categoryURL, currentRoute, navigate, onNavigate } from "./address.js";
import * as api from "./api.js";
import { displayName, drawCategories, largestCategory, loadCategories, mayRemove, removeCategory, size } from "./categories.js";
import * as feed from "./feed.js";
import * as photo from "./photo.js";
import { onSent, openPost, resume } from "./post.js";
import { $, placeLiveRegion } from "./ui.js";

api.onRetryStatus((text) => { if (text) placeLiveRegion($("net")); $("net").textContent = text; $("net").hidden = text === ""; });

let categoriesFailed = false;

function title({ category, user }) {
  if (category !== undefined) return displayName(category);
  if (user !== undefined) return user === me.name ? "My photos" : `Photos by ${user}`;
  return "People share photos of good deeds they see";
}

// drawHeading draws the title of the current list.
function drawHeading() {
  const list = feed.current();
  const n = size(list.category);
  $("title").textContent = title(list);
  $("count").textContent = n === undefined ? "" : n === 1 ? "1 photo" : `${n} photos`;
  $("category-remove").hidden = n === undefined || !mayRemove(feed.items(), feed.complete());
  if (!currentRoute().act) document.title = list.category === undefined && list.user === undefined ? "SelfieLessActs" : `${title(list)} · SelfieLessActs`;
}

const share = { label: "Share a good deed", act: () => $("post-open").click() };

// emptyState returns the message and the suggested action for an empty list.
async function emptyState() {
  const { category, user } = feed.current();
  if (category !== undefined && size(category) === undefined) await refreshCategories();
  if (category !== undefined && size(category) === undefined) return notFoundState();
  if (user !== undefined && user !== me.name) return { title: "Nothing here", text: `${user} hasn’t shared any photos yet.`, label: "See the newest photos", act: () => navigate("/") };
  if (category !== undefined || user !== undefined) return { ...share, title: "Nothing here yet", text: "Seen someone do something kind? Share a photo." };
  return { ...share, title: "Be the first", text: "Seen someone do something kind? Share a photo so others can see it too.", picture: true };
}

function notFoundState() {
  const { category, user } = feed.current();
  const what = category !== undefined ? `The category “${category}” no longer exists.` : `The user ${user} no longer exists.`;
  return { title: "Not found", text: what, label: "See the newest photos", act: () => navigate("/") };
}

// onDrawn is called when a list has been drawn. It retries the requests that failed earlier.
function onDrawn() {
  drawHeading();
  loadSession();
  if (categoriesFailed) refreshCategories();
}

function showRoute(back) {
  const { act, ...list } = currentRoute();
  if (!feed.isShown(list) || !(back || act)) feed.show(list, { back, emptyState, notFoundState, onDrawn });
  drawHeading();
  drawCategories(list.user === undefined ? list.category ?? "" : undefined);
  photo.showAct(act);
}

async function refreshCategories() {
  categoriesFailed = false;
  try {
    await loadCategories();
  } catch {
    categoriesFailed = true; // the list shows the error and keeps retrying
  }
  drawCategories(feed.current().user === undefined ? feed.current().category ?? "" : undefined);
  drawHeading();
}

onNavigate(showRoute);
loadSession();
showRoute(false);
refreshCategories().then(resume);

onAccountChange((signed) => {
  drawHeading();
  photo.draw();
  if (signed) feed.refresh().then(drawHeading);
});

onPhotosRemoved(() => {
  feed.clearSavedLists();
  showRoute(false);
  refreshCategories();
});

onSent(async (act) => {
  feed.clearSavedLists();
  refreshCategories();
  if (!await feed.prependAct(act)) navigate(categoryURL(act.categoryName));
});

photo.onRemoved((a) => {
  feed.clearSavedLists();
  feed.dropAct(a.actId, emptyState);
  refreshCategories();
});

$("post-open").addEventListener("click", () => openPost(feed.current().category ?? largestCategory()));
$("category-remove").addEventListener("click", async () => {
  if (!await removeCategory(feed.current().category)) return;
  feed.clearSavedLists();
  navigate("/");
  refreshCategories();
});
