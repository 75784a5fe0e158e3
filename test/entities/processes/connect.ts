import { readFileSync } from "node:fs";
import { connect as connectPostgres } from "../../../src/backends/postgres/index.ts";
import { connect } from "../../../src/index.ts";

export interface Target {
  readonly url: string;
  /** The paths of the files. */
  readonly tls?: { readonly ca: string; readonly cert: string; readonly key: string };
}

export function connectTo({ url, tls }: Target, options = {}) {
  const patient = { connectTimeoutMs: 60_000, timeoutMs: 60_000, ...options };
  if (url.startsWith("postgres")) return connectPostgres(url, patient);
  const files = tls && { ca: readFileSync(tls.ca), cert: readFileSync(tls.cert), key: readFileSync(tls.key) };
  return connect(url.split(","), { ...patient, ...(files && { tls: files }) });
}
