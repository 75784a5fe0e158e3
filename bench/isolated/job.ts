/** The job of every subject. It has the shape of a BullMQ processor, and does `data` rounds of arithmetic. */
export default function job({ data }: { readonly data: number }): number {
  let hash = 1;
  for (let round = 0; round < data; round++) hash = Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d) ^ round;
  return hash;
}
