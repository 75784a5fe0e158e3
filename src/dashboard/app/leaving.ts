/** Makes the browser ask before a reload or the closing of the tab loses a draft, or stops a bulk action. */

const reasons = new Set<unknown>();

function ask(event: BeforeUnloadEvent): void {
  event.preventDefault();
}

/** The listener exists only while there is a reason, because it keeps a page out of the back/forward cache. */
export function askBeforeLeaving(reason: unknown, applies: boolean): void {
  if (applies) reasons.add(reason);
  else reasons.delete(reason);
  if (reasons.size > 0) window.addEventListener("beforeunload", ask);
  else window.removeEventListener("beforeunload", ask);
}

/** For work that ends if the page does. */
export async function keepingPageOpen<T>(work: () => Promise<T>): Promise<T> {
  askBeforeLeaving(work, true);
  return await work().finally(() => askBeforeLeaving(work, false));
}

export function reloadWithoutAsking(): void {
  window.removeEventListener("beforeunload", ask);
  location.reload();
}
