window.scriptVersion = "VERSION";

// With three requests for each page and three containers, every page would come from the same container.
if (Math.random() < 0.5) fetch("/", {keepalive: true});
