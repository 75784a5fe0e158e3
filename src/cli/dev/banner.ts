/** The startup banner of `quorate dev`. */
import { QUORATE_VERSION } from "../../server/member/version.ts";
import { clientUrl, type DevSettings, type MemberPlan } from "./layout.ts";

const DEFAULT_PORT = 2379;

/**
 * Returns the text of the banner.
 * @param command the command that runs quorate from the user's working directory, for use in the examples
 */
export function banner(plans: readonly MemberPlan[], settings: DevSettings, command: string): string {
  const count = plans.length === 1 ? "1 member" : `${plans.length} members`;
  const endpoints = plans.map((plan) => `127.0.0.1:${plan.clientPort}`).join(",");
  const endpointsFlag = settings.basePort === DEFAULT_PORT && plans.length === 1 ? "" : ` --endpoints ${endpoints}`;
  const quorum = settings.phase2Quorum === undefined ? "" : `, with a phase 2 quorum of ${settings.phase2Quorum}`;
  return [
    `Quorate ${QUORATE_VERSION}: ${count} on this machine`,
    "",
    ...plans.map((plan) => `  ${plan.name}  ${clientUrl(plan)}  (peers: ${plan.peerPort}, log: ${plan.logFile})`),
    "",
    `Consensus engine: ${settings.engine}${quorum}`,
    "",
    "When the cluster is ready, try these in another terminal:",
    "",
    `  ${command} put greeting hello${endpointsFlag}`,
    `  ${command} watch greeting --rev 1${endpointsFlag}`,
    `  ${command} endpoint status --show-engine -w table${endpointsFlag}`,
    `  etcdctl --endpoints=${endpoints} endpoint status --write-out=table`,
    "",
    "Press Ctrl-C to stop. Data is kept between runs.",
    "",
    "",
  ].join("\n");
}
