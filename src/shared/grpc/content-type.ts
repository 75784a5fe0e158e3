/** The content-type header of gRPC requests and responses. */
export const CONTENT_TYPE: readonly [name: string, value: string] = ["content-type", "application/grpc"];

/** Returns true for `application/grpc`, optionally followed by a message format (`+proto`) or parameters. */
export function isGrpc(contentType: string | null): boolean {
  return contentType !== null && /^application\/grpc(?:$|[+;])/i.test(contentType);
}
