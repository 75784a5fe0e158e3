/**
 * Says when the page must not change, because the user may be about to click: while the mouse is on a table with
 * controls, on a link in any table, or on a button of the page's header or of a notice. `live.ts` then withholds its results. Holding the
 * whole page also keeps a new notice from pushing the rows down.
 */
import { useSyncExternalStore } from "react";
import { events } from "./api.ts";

const TARGETS = "tbody:has(button, input), tbody a, :is(.page-header, .notice) button";

let held: Element | null = null;
/** The button that was clicked last, until the mouse leaves it. It rests there while the user watches for the outcome. */
let used: Element | null = null;

function hold(element: Element | null): void {
  if (element === held) return;
  held = element;
  events.dispatchEvent(new Event("hold"));
}

function follow(event: PointerEvent | WheelEvent): void {
  const isTouch = "pointerType" in event && event.pointerType === "touch";
  const target = !isTouch && event.target instanceof Element ? event.target.closest(TARGETS) : null;
  if (target !== used) used = null;
  hold(used === null ? target : null);
}

function releaseButton(): void {
  if (!held?.matches("button")) return;
  used = held;
  hold(null);
}

document.addEventListener("pointermove", follow);
document.addEventListener("wheel", follow, { passive: true });
document.documentElement.addEventListener("pointerleave", () => hold(null));
window.addEventListener("hashchange", () => hold(null));
document.addEventListener("click", releaseButton);

export function isHeld(): boolean {
  return held?.isConnected === true;
}

export function onHoldChange(listener: () => void): () => void {
  events.addEventListener("hold", listener);
  return () => events.removeEventListener("hold", listener);
}

export function useIsHeld(): boolean {
  return useSyncExternalStore(onHoldChange, isHeld);
}
