/** Human-readable descriptions of system error codes. */
const REASONS: Readonly<Record<string, string>> = {
  ECONNREFUSED: "connection refused",
  ECONNRESET: "connection reset",
  ENOTFOUND: "host name not found",
  EAI_AGAIN: "host name not found (no response from the DNS server)",
  EHOSTUNREACH: "host unreachable",
  ENETUNREACH: "network unreachable",
  ETIMEDOUT: "connection timed out",
  ERR_SSL_WRONG_VERSION_NUMBER: "the server does not use TLS: use http://",
};

/** Returns a short description of a connection error. */
export function reasonOf(error: Error & { readonly code?: string }): string {
  return REASONS[error.code ?? ""] ?? error.message;
}
