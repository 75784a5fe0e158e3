import { onContentUpdated } from "vitepress";
import theme from "vitepress/theme";
// After the theme, so that these rules override its own.
import "./style.css";

export default {
  extends: theme,
  setup() {
    // Wait a frame, until the sidebar has expanded the current page's group.
    onContentUpdated(() => requestAnimationFrame(showCurrentPage));
  },
};

/** Scrolls the sidebar to the current page if it is out of view, which the default theme does not do. */
function showCurrentPage() {
  const sidebar = document.querySelector(".VPSidebar");
  const item = sidebar?.querySelector(".is-active")?.getBoundingClientRect();
  if (item === undefined || (item.top > 0 && item.bottom < innerHeight)) return;
  sidebar.scrollTop += item.top - innerHeight / 2;
}
