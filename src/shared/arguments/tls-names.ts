/** Recognizes a request for TLS in the connection settings of any database driver. */

export const OFF: RegExp = /^(0|false|off|no|disabled?)$/i;
/** The keys by which drivers ask for TLS, such as `sslMode`, `ssl-mode`, `useSSL`, `requiressl` and `encrypt`. */
export const TLS_NAME: RegExp = /^(pg|use|require|enable|force)?(ssl|tls)|(ssl|tls)(mode)?$|^(encrypt|secure)$/;

/** Returns a setting's name in lower case, without separators. */
export function keyOf(name: string): string {
  return name.toLowerCase().replace(/[^a-z\d]/g, "");
}
