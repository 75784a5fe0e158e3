import { scanBatches } from "./scan.ts";
import { decodeSegmentHeader, segmentHeaderBytes, segmentSeed } from "./segment.ts";

/**
 * Returns the offset of the last complete batch in a segment, or 0 if the segment header is damaged. Damage from that
 * offset on looks like a torn write, whereas earlier damage is revealed by the batches that follow it.
 */
export function lastBatchOffset(segment: Uint8Array): number {
  const bytes = Buffer.from(segment.buffer, segment.byteOffset, segment.length);
  const header = decodeSegmentHeader(bytes);
  if (header === null) return 0;
  let last = segmentHeaderBytes;
  const start = {
    segmentSeed: segmentSeed(header),
    offset: segmentHeaderBytes,
    batch: header.firstBatch,
    chain: header.previousChain,
  };
  scanBatches(bytes, bytes.length, start, (_records, _batch, _chain, offset) => {
    last = offset;
  });
  return last;
}
