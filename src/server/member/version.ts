/** The version numbers that a member reports to clients. */

/**
 * The etcd release that the conformance tests compare with. Clients depend on it: kube-apiserver requests watch progress
 * only from 3.5.13 on, and kubeadm refuses an external etcd below 3.5.24.
 */
export const ETCD_VERSION = "3.7.5";
/** The cluster version and storage version that this etcd release reports. */
export const ETCD_CLUSTER_VERSION = "3.7.0";

/**
 * The package version, which the build inlines because Quorate's package.json is not available in an application's
 * bundle.
 */
declare const BUILT_VERSION: string | undefined;

/** The version of the quorate package. */
export const QUORATE_VERSION: string = typeof BUILT_VERSION === "string" ? BUILT_VERSION : readVersion();

function readVersion(): string {
  const file = new URL("../../../package.json", import.meta.url);
  return (JSON.parse(process.getBuiltinModule("node:fs").readFileSync(file, "utf8")) as { version: string }).version;
}
