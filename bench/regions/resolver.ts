/** Loaded into each member: resolves the other members' host name to the gateway of this member's region. */
import dns from "node:dns";

const { lookup } = dns;
Object.assign(dns, {
  lookup: (host: string, ...rest: unknown[]): unknown =>
    Reflect.apply(lookup, dns, [host === "peer.test" ? process.env["GATEWAY"] : host, ...rest]),
});
