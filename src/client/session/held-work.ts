/** Lets code outside `work/` see which tasks and messages the consumers of a store hold. */

type ListHeld = () => Iterable<object>;

const byStore = new WeakMap<object, Set<ListHeld>>();

/** Registers a consumer. Returns a function that removes it. */
export function trackHeldWork(store: object, list: ListHeld): () => void {
  const lists = byStore.get(store) ?? new Set();
  byStore.set(store, lists.add(list));
  return () => void lists.delete(list);
}

/** Returns a function that tells whether any task or message that is held now is still held. */
export function markHeldWork(store: object): () => boolean {
  const held = (): object[] => [...(byStore.get(store) ?? [])].flatMap((list) => [...list()]);
  const marked = new WeakSet(held());
  return () => held().some((work) => marked.has(work));
}
