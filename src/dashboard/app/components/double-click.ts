/**
 * Discards the second click of a double click on an action. By then the row may be gone, and the next row's button, a
 * link or a dialog's confirmation may be under the pointer.
 */

/** The usual limits of operating systems. A touch screen does not always report the count of its taps. */
const DOUBLE_CLICK_MS = 500;
const DOUBLE_CLICK_PX = 10;

let first: MouseEvent | undefined;

/** Call it for a click that has started an action, or opened its dialog. */
export function discardSecondClick(click: MouseEvent): void {
  // A click by keyboard has no count.
  first = click.detail === 0 ? undefined : click;
}

function isSecond(click: MouseEvent): boolean {
  if (first === undefined || click.detail === 0) return false;
  const isNear = Math.hypot(click.clientX - first.clientX, click.clientY - first.clientY) <= DOUBLE_CLICK_PX;
  const isSoon = click.timeStamp - first.timeStamp <= DOUBLE_CLICK_MS;
  return isNear && (click.detail > 1 || (isSoon && click.target !== first.target));
}

document.addEventListener(
  "click",
  (click) => {
    if (isSecond(click)) {
      click.preventDefault();
      click.stopPropagation();
    } else first = undefined;
  },
  { capture: true },
);
