/** The tests of etcd that do not pass on Quorate, and why. All others must pass. README.md has the counts. */

/** Has one of `failsWith`, `without` and `omitted`. */
export interface Exception {
  readonly reason: string;
  /** Names without the prefix `Test`. */
  readonly tests: readonly string[];
  /** The tests run, and must fail with this output. */
  readonly failsWith?: RegExp;
  /** The tests must pass without the subtests that match this pattern. */
  readonly without?: string;
  /** The tests do not run. Those marked `fails` would wait until their time limit. */
  readonly omitted?: "fails" | "timed" | "not applicable";
}

export const EXCEPTIONS: Readonly<Record<"common" | "e2e", readonly Exception[]>> = {
  common: [
    {
      reason: "it fills the quota by overwriting one key, but history is outside the quota",
      omitted: "fails",
      tests: ["Alarm"],
    },
    {
      reason: "it waits for the debug log of Go's HTTP/2 server",
      omitted: "fails",
      tests: ["Authority"],
    },
    {
      reason: "HashKV at the compacted revision hashes the remaining data",
      failsWith: /hashkv_test\.go:188/,
      tests: ["VerifyHashKVAfterCompactAndDefrag"],
    },
    {
      reason: "membership changes do not wait for 5 s of connectivity",
      without: "Learner/^StrictReconfigCheck/NoWaitForQuorum/Peer",
      tests: ["MemberAdd"],
    },
    {
      reason: "membership changes do not wait for 5 s of connectivity",
      without: "^StrictReconfigCheck/NoWaitForQuorum/Peer",
      tests: ["MemberRemove"],
    },
    {
      reason: "its data is below 95% of the quota, so NOSPACE can clear by itself before the test disarms it",
      omitted: "timed",
      tests: ["AuthAlarm"],
    },
    {
      reason: "it skips itself on etcd too",
      omitted: "not applicable",
      tests: [
        "DowngradeWithNoAuth",
        "DowngradeWithInvalidAuth",
        "DowngradeWithRootAuth",
        "DowngradeWithUserAuth",
        "MoveLeaderWithNoAuth",
        "MoveLeaderWithInvalidAuth",
        "MoveLeaderWithRootAuth",
        "MoveLeaderWithUserAuth",
        "SnapshotWithNoAuth",
        "SnapshotWithInvalidAuth",
        "SnapshotWithRootAuth",
        "SnapshotWithUserAuth",
      ],
    },
  ],
  e2e: [
    {
      reason: "it opens etcd's database file",
      failsWith: /member\/snap\/db: no such file/,
      tests: [
        "EtcdCorruptHash",
        "PeriodicCheckDetectsCorruption",
        "CompactHashCheckDetectCorruption",
        "CompactHashCheckDetectCorruptionWithFeatureGate",
        "CtlV3DefragOffline",
        "BreakConsistentIndexNewerThanSnapshot",
        "ForceNewCluster_MemberCount",
        "ForceNewCluster_BackendConsistentIndexAheadOfWAL",
        "EtctlutlMigrate",
      ],
    },
    {
      reason: "etcdutl reads a snapshot only after an export",
      failsWith: /exit code \[\d+\] after running \[\S+etcdutl .*snapshot/,
      tests: [
        "CtlV3AuthSnapshot",
        "CtlV3AuthSnapshotJWT",
        "CtlV3Snapshot",
        "CtlV3SnapshotStatusBeforeRestore",
        "CtlV3SnapshotVersion",
        "Issue6361",
        "RestoreCompactionRevBump",
      ],
    },
    {
      reason: "there is no gateway or grpc-proxy subcommand",
      failsWith: /etcd (gateway|grpc-proxy) |etcd_grpcproxy_test\.go:65/,
      tests: ["Gateway", "GrpcProxyAutoSync", "GrpcProxyTLSVersions"],
    },
    {
      reason: "some of etcd's metrics are missing",
      failsWith: /Should be empty, but was \[etcd_/,
      tests: ["NoMetricsMissing"],
    },
    {
      reason: "adding a learner needs only a quorum",
      without: "reject_adding",
      tests: ["CtlV3MemberAddAsLearnerWithOneMemberDown"],
    },
    {
      reason: "history is outside the quota, and other subtests need failpoints or etcd's database file",
      without: "(no_space|slow|deadlock|corrupt)",
      tests: ["HTTPHealthHandler", "HTTPLivezReadyzHandler"],
    },
    {
      reason: "bootstrap is refused while another cluster runs at its addresses",
      omitted: "fails",
      tests: ["InPlaceRecovery"],
    },
    {
      reason: "it waits for a line of etcd's log",
      omitted: "fails",
      tests: [
        "CompactHashCheckDetectCorruptionInterrupt",
        "CompactHashCheckDetectCorruptionInterruptWithFeatureGate",
        "BootstrapDefragFlag",
        "EtcdDeprecatedFlags",
        "V2DeprecationEnforceDefaultValue",
      ],
    },
    {
      reason: "--v2-deprecation is ignored, so no value of it is refused",
      omitted: "fails",
      tests: ["V2DeprecationNotYet"],
    },
    {
      reason: "it limits the delay of watches to 150 ms, which needs an idle machine",
      omitted: "timed",
      tests: [
        "WatchDelayForPeriodicProgressNotification",
        "WatchDelayForManualProgressNotification",
        "WatchDelayForEvent",
      ],
    },
    {
      reason: "it limits a leadership transfer to 500 ms and a shutdown to 1.5 s, which needs an idle machine",
      omitted: "timed",
      tests: ["GracefulShutdown"],
    },
    {
      reason: "it needs the previous release of etcd",
      omitted: "not applicable",
      tests: [
        "DowngradeUpgradeClusterOf1",
        "DowngradeUpgrade2InClusterOf3",
        "DowngradeUpgradeClusterOf3",
        "DowngradeUpgradeClusterOf1WithSnapshot",
        "DowngradeUpgradeClusterOf3WithSnapshot",
        "DowngradeCancellationWithoutEnablingClusterOf1",
        "DowngradeCancellationRightAfterEnablingClusterOf1",
        "DowngradeCancellationWithoutEnablingClusterOf3",
        "DowngradeCancellationRightAfterEnablingClusterOf3",
        "DowngradeCancellationAfterDowngrading1InClusterOf3",
        "DowngradeCancellationAfterDowngrading2InClusterOf3",
        "MixVersionsSnapshotByAddingMember",
        "MixVersionsSnapshotByMockingPartition",
        "ReleaseUpgrade",
        "ReleaseUpgradeWithRestart",
        "ClusterUpgradeAfterPromotingMembers",
        "V2DeprecationSnapshotMatches",
        "V2DeprecationSnapshotRecover",
      ],
    },
    {
      reason: "it needs etcd's failpoints",
      omitted: "not applicable",
      tests: [
        "DefragNoSpace",
        "FailoverOnDefrag",
        "RecoverSnapshotBackend",
        "Reproduce17780",
        "Reproduce19406",
        "Issue20271",
        "SnapDBDirSyncErrorRecovery",
        "SnapDBReceiveCrashWindow",
        "LeaseRevoke_IgnoreOldLeader",
        "LeaseRevoke_ClientSwitchToOtherMember",
        "LeaseRevokeDuringRenew",
        "ResumeCompactionOnTombstone",
      ],
    },
    {
      reason: "it needs a file that is not in the Go module",
      omitted: "not applicable",
      tests: ["EtcdExampleConfig"],
    },
    {
      reason: "it needs a route to the internet",
      omitted: "not applicable",
      tests: ["EtcdPeerLocalAddr"],
    },
    {
      reason: "it passes without checking the server",
      omitted: "not applicable",
      tests: ["GrpcproxyAndCommonName", "GrpcproxyAndListenCipherSuite", "CtlV3CompletionBash", "UtlV3CompletionBash"],
    },
  ],
};
