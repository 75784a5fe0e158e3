/** Data up to this size shares a slab. */
const smallBytes = 2048;
const slabBytes = 16 * 1024;

/**
 * Returns a function that copies data out of a reusable buffer, so that retaining a small record does not retain a
 * whole segment. Data of up to 2 KiB is copied into shared 16 KiB slabs, and larger data gets its own allocation.
 */
export function createSlabs(): (data: Uint8Array) => Uint8Array {
  let slab = new Uint8Array(0);
  let used = 0;
  return (data) => {
    if (data.length === 0) return new Uint8Array(0);
    if (data.length > smallBytes) return new Uint8Array(data);
    if (used + data.length > slab.length) {
      slab = new Uint8Array(slabBytes);
      used = 0;
    }
    const copy = new Uint8Array(slab.buffer, used, data.length);
    copy.set(data);
    used += data.length;
    return copy;
  };
}
