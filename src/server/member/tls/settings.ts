/** Normalizes the client and peer TLS options to one type, and checks their combinations for errors and warnings. */

import { hideKeyText } from "../../../shared/arguments/secret-text.ts";
import { isLocalUrl, isTlsUrl } from "../../../shared/wire/urls.ts";
import type { MemberOptions } from "../member-options.ts";

export interface TlsSettings {
  readonly side: "client" | "peer";
  readonly listenUrls: readonly string[];
  /** Whether a self-signed certificate is generated. False if a certificate or key file is set, even with `autoTls`. */
  readonly isAuto: boolean;
  readonly autoTls: boolean | undefined;
  readonly certFile: string | undefined;
  readonly keyFile: string | undefined;
  readonly trustedCaFile: string | undefined;
  readonly clientCertAuth: boolean | undefined;
  readonly crlFile: string | undefined;
  readonly commonNames: readonly string[];
  readonly hostnames: readonly string[];
}

export function clientSettings(options: Partial<MemberOptions>): TlsSettings {
  const { listenClientUrls = [], listenClientHttpUrls = [], listenMetricsUrls = [] } = options;
  const { autoTls, certFile, keyFile } = options;
  return {
    side: "client",
    // Plaintext metrics URLs are left out, because using them together with TLS client URLs is normal and needs no
    // warning.
    listenUrls: [...listenClientUrls, ...listenClientHttpUrls, ...listenMetricsUrls.filter(isTlsUrl)],
    isAuto: autoTls === true && (certFile ?? keyFile) === undefined,
    autoTls,
    certFile,
    keyFile,
    trustedCaFile: options.trustedCaFile,
    clientCertAuth: options.clientCertAuth,
    crlFile: options.clientCrlFile,
    commonNames: [],
    hostnames: options.clientCertAllowedHostname ?? [],
  };
}

export function peerSettings(options: Partial<MemberOptions>): TlsSettings {
  const { peerAutoTls: autoTls, peerCertFile: certFile, peerKeyFile: keyFile } = options;
  return {
    side: "peer",
    listenUrls: options.listenPeerUrls ?? [],
    isAuto: autoTls === true && (certFile ?? keyFile) === undefined,
    autoTls,
    certFile,
    keyFile,
    trustedCaFile: options.peerTrustedCaFile,
    clientCertAuth: options.peerClientCertAuth,
    crlFile: options.peerCrlFile,
    commonNames: options.peerCertAllowedCn ?? [],
    hostnames: options.peerCertAllowedHostname ?? [],
  };
}

export function settingsProblems(settings: TlsSettings, metricsUrls: readonly string[] = []): string[] {
  const { side, certFile, keyFile, commonNames, hostnames } = settings;
  const url = settings.listenUrls.find(isTlsUrl);
  if (settings.isAuto || (side === "client" && url === undefined)) return [];
  const prefix = flagPrefix(settings);
  if ((certFile ?? keyFile) === undefined) {
    if (url === undefined) return [];
    return metricsUrls.includes(url)
      ? [`client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url ${url}`]
      : [`${url} needs a certificate: set ${prefix}cert-file and ${prefix}key-file`];
  }
  const problems = pairProblems(prefix, certFile, keyFile);
  if (commonNames.length > 0 && hostnames.length > 0) {
    problems.push("--peer-cert-allowed-cn and --peer-cert-allowed-hostname are mutually exclusive: remove one of them");
  }
  return problems;
}

/**
 * Refuses to require certificates if no listener could ask for one. Beside a TLS URL, or on a loopback address, a plain
 * URL is a choice, and causes only a warning.
 */
export function plainUrlProblems(settings: TlsSettings, urls: readonly string[]): string[] {
  const { side, trustedCaFile, clientCertAuth } = settings;
  const exposed = urls.find((url) => !isLocalUrl(url));
  if (exposed === undefined || urls.some(isTlsUrl) || (trustedCaFile === undefined && !clientCertAuth)) return [];
  const flags = verificationFlags(settings).join(", ");
  return [
    `${side}s must have a certificate, but ${exposed} has no TLS and admits anyone: use https://, or remove ${flags}`,
  ];
}

/** Without a CA, a check is either skipped, or passed by a certificate of any public CA. Local plain URLs only cause a warning. */
export function certificateCheckProblems(settings: TlsSettings): string[] {
  const { side, listenUrls, isAuto, trustedCaFile } = settings;
  const prefix = flagPrefix(settings);
  const checks = verificationFlags(settings).join(", ");
  if (checks === "" || listenUrls.every((url) => isLocalUrl(url) && !isTlsUrl(url))) return [];
  if (isAuto) {
    return [
      `${prefix}auto-tls has no CA, so ${side}s cannot be checked with ${checks}: use certificates from quorate certs, or remove ${checks}`,
    ];
  }
  if (trustedCaFile !== undefined) return [];
  return [`${side}s cannot be checked with ${checks} without a CA: set ${prefix}trusted-ca-file, or remove ${checks}`];
}

export function pairProblems(prefix: string, certFile: string | undefined, keyFile: string | undefined): string[] {
  if ((certFile === undefined) === (keyFile === undefined)) return [];
  return [
    `only ${hideKeyText(certFile ?? keyFile ?? "")} was provided: set both ${prefix}cert-file and ${prefix}key-file`,
  ];
}

/** Returns warnings for option combinations that etcd accepts but that are less secure than they appear. */
export function settingsWarnings(settings: TlsSettings): string[] {
  const { side, listenUrls, autoTls, isAuto, certFile, keyFile, trustedCaFile, clientCertAuth } = settings;
  const prefix = flagPrefix(settings);
  const caFlag = `${prefix}trusted-ca-file`;
  const checks = verificationFlags(settings).join(", ");
  const plain = listenUrls.filter((url) => !isTlsUrl(url));
  const warnings: string[] = [];
  if (plain.length > 0 && (autoTls || certFile || keyFile || checks)) {
    warnings.push(
      `the ${side} TLS flags do not apply to ${plain.join(", ")}: connections there are unencrypted and need no certificate; use https:// or unixs://`,
    );
  }
  if (plain.length === listenUrls.length) return warnings;
  if (autoTls && !isAuto) warnings.push(`ignoring ${prefix}auto-tls because ${prefix}cert-file is set`);
  if (trustedCaFile === undefined) {
    const remedy = isAuto ? `replace ${prefix}auto-tls with certificates from quorate certs` : `set ${caFlag}`;
    if (side === "peer") {
      warnings.push(`peers are not authenticated, so access to the peer port allows writing to the log: ${remedy}`);
    }
  } else if (clientCertAuth === false) {
    warnings.push(`${side}s need a certificate although ${prefix}client-cert-auth is false, because ${caFlag} is set`);
  }
  return warnings;
}

function verificationFlags(settings: TlsSettings): string[] {
  const { side } = settings;
  const prefix = flagPrefix(settings);
  return Object.entries({
    [`${prefix}trusted-ca-file`]: settings.trustedCaFile,
    [`${prefix}client-cert-auth`]: settings.clientCertAuth,
    [`--${side}-crl-file`]: settings.crlFile,
    [`--${side}-cert-allowed-cn`]: settings.commonNames[0],
    [`--${side}-cert-allowed-hostname`]: settings.hostnames[0],
  }).flatMap(([flag, value]) => (value ? [flag] : []));
}

function flagPrefix({ side }: TlsSettings): string {
  return side === "peer" ? "--peer-" : "--";
}
