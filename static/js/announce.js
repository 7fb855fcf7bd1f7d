// Announces the latest change ([id=news]) to screen readers, with a pause after each announcement.
const PAUSE_MS = 4000;
const news = document.getElementById("news");
const announcer = document.getElementById("announcer");
// What had happened before the page was loaded isn't announced.
let latestNews = news.textContent.trim();
let isPausing = false;

function announceLatestNews() {
  const announcedNews = latestNews;
  announcer.textContent = announcedNews;
  isPausing = true;
  setTimeout(() => {
    isPausing = false;
    if (latestNews !== announcedNews) announceLatestNews();
  }, PAUSE_MS);
}

document.addEventListener("htmx:after:swap", () => {
  const text = news.textContent.trim();
  if (!text || text === latestNews) return;

  latestNews = text;
  if (!isPausing) announceLatestNews();
});
