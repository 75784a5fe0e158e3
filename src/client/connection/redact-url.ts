import { hideKeyText } from "../../shared/arguments/secret-text.ts";

/** Hides the credentials, the query and PEM text, also in a malformed URL. */
export function redactUrl(url: string): string {
  const scheme = /^[a-z][a-z\d+.-]*:\/\//i.exec(url)?.[0] ?? "";
  const rest = url.slice(scheme.length);
  const start = rest.lastIndexOf("@") + 1;
  // If "?" precedes "@", either side may be a secret, so both are hidden.
  const visible = rest.slice(start, rest.search(/[?#=]|$/));
  // Text after a colon that is not a port may be the password of a URL whose host is missing.
  const safe = visible.replace(/\[[\da-f:.]*\]|:\d{1,5}(?=[,/]|$)|(:.+)/gis, (all, other) => (other ? ":***" : all));
  return `${scheme}${start > 0 ? "***@" : ""}${hideKeyText(safe)}`;
}
