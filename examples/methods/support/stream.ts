/** `ReadableStream.from()`, which TypeScript's DOM library does not declare. */
export function streamOf(parts: AsyncIterable<Uint8Array>): ReadableStream<Uint8Array> {
  return Reflect.get(ReadableStream, "from").call(ReadableStream, parts) as ReadableStream<Uint8Array>;
}
