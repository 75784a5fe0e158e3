/**
 * Protobuf codecs for the performance-critical etcd v3 messages: the KV service, key-value pairs and watch responses.
 *
 * They are handwritten because the generated code (in `gen/`, used for all other messages) is several times slower and
 * uses a bigint for each revision.
 *
 * Guarantees: the encoding is compatible with every protobuf implementation, in both directions. Decoding arbitrary
 * bytes returns a message or throws a `QuorateError`, in time and memory bounded by the input size. Unknown fields are
 * skipped.
 *
 * The codecs must not interpret messages, so they do not validate keys, limits or permissions.
 *
 * An encoded message is a view of a shared buffer. The caller may retain it or write it out, but must not transfer the
 * buffer. Encoding a `number` that is not a safe integer throws an `InvariantViolation`.
 */
export { decodeKeyValue, encodeKeyValue } from "./key-value-codec.ts";
export {
  decodeCompactionRequest,
  decodeDeleteRangeRequest,
  decodePutForValidation,
  decodePutRequest,
  decodeRangeRequest,
  encodeCompactionRequest,
  encodeDeleteRangeRequest,
  encodePutRequest,
  encodeRangeRequest,
} from "./request-codec.ts";
export {
  decodeCompactionResponse,
  decodeDeleteRangeResponse,
  decodePutResponse,
  decodeRangeResponse,
  decodeRangeStreamResponse,
  decodeTxnResponse,
  encodeCompactionResponse,
  encodeDeleteRangeResponse,
  encodePutResponse,
  encodeRangeResponse,
  encodeRangeStreamResponse,
  encodeTxnResponse,
  type Response,
} from "./response-codec.ts";
export { decodeTxnRequest, encodeTxnRequest, MAX_TXN_DEPTH } from "./txn-request-codec.ts";
export { decodeWatchResponse, encodeWatchResponse } from "./watch-codec.ts";
