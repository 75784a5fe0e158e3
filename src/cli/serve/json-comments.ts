/** JavaScript comments in a JSON configuration. YAML either rejects one, or reads it as part of a name or value. */

/** A string, a YAML comment or the rest of a URL, and else a JavaScript comment, which is captured. */
const TOKEN = /"(?:[^"\\\r\n]|\\.)*"?|'[^'\r\n]*'?|#.*|:\/\/\S*|(\/\/.*|\/\*[\s\S]*?(?:\*\/|$))/g;

/** Finds the first comment, if the text is JSON. */
export function findJsonComment(text: string): { readonly line: number; readonly warning: string } | null {
  if (!/^\s*(?:\{|\/[/*])/.test(text)) return null;
  for (const { 1: comment, index } of text.matchAll(TOKEN)) {
    if (comment === undefined) continue;
    const line = text.slice(0, index).split(/\r\n?|\n/).length;
    return { line, warning: `${comment.slice(0, 2)} does not start a comment in JSON or YAML: use #` };
  }
  return null;
}

/** Replaces the comments with spaces, and keeps their line breaks. */
export function withoutJsonComments(text: string): string {
  return text.replace(TOKEN, (token, comment?: string) => comment?.replace(/[^\r\n]/g, " ") ?? token);
}

/** What each setting of TLS or authentication leaves unprotected if it is missing. The first match applies. */
const UNPROTECTED: readonly (readonly [RegExp, string])[] = [
  [/^trusted-ca-file$/, "clients need no certificate from this CA, so any client may be able to connect"],
  [/^client-cert-auth$/, "client certificates do not identify users, and only trusted-ca-file makes them mandatory"],
  [/^peer-trusted-ca-file$/, "peers need no certificate from this CA, so any host may be able to act as a member"],
  [/^peer-client-cert-auth$/, "only peer-trusted-ca-file makes peers present a certificate"],
  [/^(?:cert-file|key-file|auto-tls)$/, "client connections are not encrypted with this certificate"],
  [/^peer-(?:(?:client-)?(?:cert|key)-file|auto-tls)$/, "peer connections are not protected by this certificate"],
  [/^client-crl-file$/, "revoked client certificates are accepted"],
  [/^peer-crl-file$/, "revoked peer certificates are accepted"],
  [/^client-cert-allowed-/, "client certificates with other names are accepted"],
  [/^peer-cert-allowed-/, "peer certificates with other names are accepted"],
  [/^(?:cipher-suites|tls-m(?:in|ax)-version)$/, "TLS connections may use versions or ciphers that it excludes"],
  [/^(?:auth-token(?:-ttl)?|bcrypt-cost)$/, "logins are protected only as by default"],
  [/^self-signed-cert-validity$/, "generated certificates are valid for the default time"],
  [/^(?:cors|host-whitelist)$/, "HTTP requests from other origins or for other hosts may be accepted"],
  [/^audit-log$/, "requests are not written to this audit log"],
  [/^discovery-(?:cacert|cert|key|user|password|insecure-)/, "the connection to the discovery service lacks it"],
];

/** Returns the warning about a setting that a comment has hidden. It does not show the value, which may be a secret. */
export function hiddenSettingWarning(name: string, value: string): string {
  const isOff = value === "" || (value === "false" && !name.includes("insecure"));
  const risk = isOff ? undefined : UNPROTECTED.find(([pattern]) => pattern.test(name))?.[1];
  const effect = risk === undefined ? "" : `; unless it is also set elsewhere, ${risk}`;
  return `${name} is ignored because of the comment before it${effect}. To apply it, remove the comment or start it with #`;
}
