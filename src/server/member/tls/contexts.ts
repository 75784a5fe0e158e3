/** Sets up TLS for a member's client listeners and peer network. */
import type { X509Certificate } from "node:crypto";
import { resolve } from "node:path";
import type { Address, Logger, Network } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { type CertificatePolicy, isValidFor } from "../../../shared/node/certificate-policy.ts";
import { type CertificateFiles, Encryption } from "../../../shared/node/encryption.ts";
import { networkWith } from "../../../shared/node/network.ts";
import { RevocationList } from "../../../shared/node/revocation-list.ts";
import { isTlsUrl, readAddress, socketHostName } from "../../../shared/wire/urls.ts";
import type { MemberOptions } from "../member-options.ts";
import { protocolProblems, protocolSettings, protocolWarnings } from "./protocol.ts";
import {
  certificateCheckProblems,
  clientSettings,
  pairProblems,
  peerSettings,
  plainUrlProblems,
  settingsProblems,
  settingsWarnings,
  type TlsSettings,
} from "./settings.ts";

/** The member's TLS contexts. Disposing them stops the reloading and renewal of certificates. */
export interface TlsContexts extends Disposable {
  /** Null if no client or metrics URL uses TLS. */
  readonly clients: Encryption | null;
  readonly peerNetwork: Network;
}

interface Context {
  readonly options: MemberOptions;
  readonly logger: Logger;
  readonly generatesFiles: boolean;
  readonly opened: Disposable[];
}

/** Returns the problems with the TLS options that prevent startup. Does not read any files. */
export function tlsProblems(options: Partial<MemberOptions>): string[] {
  const [client, peer] = [clientSettings(options), peerSettings(options)];
  const problems = [
    ...settingsProblems(client, options.listenMetricsUrls),
    ...settingsProblems(peer),
    ...plainUrlProblems(client, [...(options.listenClientUrls ?? []), ...(options.listenClientHttpUrls ?? [])]),
    ...plainUrlProblems(peer, peer.listenUrls),
    ...certificateCheckProblems(client),
    ...certificateCheckProblems(peer),
    ...protocolProblems(options),
  ];
  if (peer.certFile !== undefined) {
    problems.push(...pairProblems("--peer-client-", options.peerClientCertFile, options.peerClientKeyFile));
  }
  if ((client.isAuto || peer.isAuto) && options.selfSignedCertValidity === 0) {
    problems.push("--self-signed-cert-validity is 0: use at least 1 (year)");
  }
  return problems;
}

/**
 * @param generatesFiles false for a check: auto TLS then has no certificate
 * @throws QuorateError `CONFIG` naming the invalid flags or the unusable file
 */
export async function openTlsContexts(
  options: MemberOptions,
  logger: Logger,
  { generatesFiles = true }: { readonly generatesFiles?: boolean } = {},
): Promise<TlsContexts> {
  const problems = tlsProblems(options);
  if (problems.length > 0) throw new QuorateError("CONFIG", GrpcStatus.invalidArgument, problems.join("\n"));
  const [client, peer] = [clientSettings(options), peerSettings(options)];
  for (const warning of [...settingsWarnings(client), ...settingsWarnings(peer), ...protocolWarnings(options)]) {
    logger.warn({}, warning);
  }
  const context: Context = { options, logger, generatesFiles, opened: [] };
  const dispose = (): void => {
    for (const resource of context.opened) resource[Symbol.dispose]();
  };
  try {
    const clients = client.listenUrls.some(isTlsUrl) ? await open(context, client) : null;
    return { clients, peerNetwork: await openPeerNetwork(context, peer), [Symbol.dispose]: dispose };
  } catch (error) {
    dispose();
    throw error;
  }
}

async function openPeerNetwork(context: Context, settings: TlsSettings): Promise<Network> {
  const { initialAdvertisePeerUrls, initialCluster, socketReusePort: reusePort = false } = context.options;
  const advertised = [...initialAdvertisePeerUrls, ...initialCluster.flatMap(({ peerUrls }) => peerUrls)];
  const urls = [...settings.listenUrls, ...advertised];
  const [someTls, allTls] = [urls.some(isTlsUrl), urls.every(isTlsUrl)];
  if (!someTls && !settings.isAuto && settings.certFile === undefined) return networkWith(null, { reusePort });

  // By default, a peer whose certificate is valid for a member's host may connect from any address. Existing clusters
  // behind NAT rely on this.
  const memberHosts = new Set(hostsOf(advertised));
  const skip = context.options.peerSkipClientSanVerification;
  const checksSource = (certificate: X509Certificate): boolean =>
    !(skip ?? [...memberHosts].some((host) => isValidFor(certificate, host)));
  const network = networkWith(await open(context, settings, checksSource), {
    reusePort,
    // A member that has only TLS URLs always uses TLS, so that the member list cannot downgrade it. An address from a
    // peer's hello has no scheme, and uses TLS if any of this member's URLs does.
    usesTls: ({ tls }) => allTls || (tls ?? someTls),
  });
  return {
    ...network,
    connect(address, timeoutMs) {
      memberHosts.add(hostOf(address));
      return network.connect(address, timeoutMs);
    },
  };
}

async function open(
  context: Context,
  settings: TlsSettings,
  checksSource?: CertificatePolicy["checksSource"],
): Promise<Encryption> {
  const { options, logger } = context;
  const { certFile, keyFile, trustedCaFile } = settings;
  const isPeer = settings.side === "peer";
  const common = {
    logger,
    context: protocolSettings(options),
    side: settings.side,
    ...(isPeer ? { exchangesRejections: true } : { protocols: ["h2", "http/1.1"] }),
  };
  const outgoing = isPeer
    ? { clientCertFile: options.peerClientCertFile, clientKeyFile: options.peerClientKeyFile }
    : {};
  const encryption = settings.isAuto
    ? new Encryption(await selfSigned(context, settings), { ...common, skipsVerification: true })
    : new Encryption(
        { certFile, keyFile, trustedCaFile, ...outgoing },
        {
          ...common,
          clientCertAuth: settings.clientCertAuth ?? false,
          policy: await policyOf(settings, logger, checksSource),
        },
      );
  context.opened.push(encryption);
  return encryption;
}

async function policyOf(
  { side, crlFile, commonNames, hostnames }: TlsSettings,
  logger: Logger,
  checksSource: CertificatePolicy["checksSource"],
): Promise<CertificatePolicy | undefined> {
  if ((crlFile ?? commonNames[0] ?? hostnames[0] ?? checksSource) === undefined) return undefined;
  const revoked = crlFile === undefined ? null : new RevocationList(resolve(crlFile));
  const error = await revoked?.problem([]);
  if (error) logger.warn({}, error);
  const separatesMembers = side === "peer" && commonNames.length + hostnames.length === 0;
  return { revoked, commonNames, hostnames, separatesMembers, ...(checksSource === undefined ? {} : { checksSource }) };
}

async function selfSigned(
  { options, logger, generatesFiles, opened }: Context,
  { side, listenUrls }: TlsSettings,
): Promise<CertificateFiles> {
  if (!generatesFiles) return { certFile: undefined, keyFile: undefined };
  const { keepSelfSigned } = await import("./self-signed.ts");
  const advertised = side === "peer" ? options.initialAdvertisePeerUrls : options.advertiseClientUrls;
  const files = await keepSelfSigned({
    directory: resolve(options.dataDir, "fixtures", side),
    hosts: [...new Set(hostsOf([...listenUrls, ...advertised]))],
    years: options.selfSignedCertValidity ?? 1,
    logger,
  });
  opened.push(files);
  return files;
}

function hostsOf(urls: readonly string[]): string[] {
  return urls.map(readAddress).flatMap((address) => (typeof address === "string" ? [] : hostOf(address)));
}

function hostOf({ host, path }: Address): string {
  return path === undefined ? host : socketHostName(path);
}
