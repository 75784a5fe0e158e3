/**
 * The server and the snapshot tool of each supported minor release of etcd. Debian and conda-forge have nothing newer
 * than 3.4, so the others are built from their Go modules on first use.
 */
import { join } from "node:path";
import { fromGo } from "./install.ts";
import { ETCD, type Program } from "./programs.ts";

export type EtcdVersion = "3.4" | "3.5" | "3.6" | "3.7";

export interface EtcdRelease {
  /** Pass it to `missing()`. */
  readonly program: Program;
  readonly server: string;
  /** The command that has `snapshot status` and `snapshot restore`. */
  readonly tool: readonly [string, ...string[]];
}

/** etcdutl imports most of the server, so one program for both is linked and stored once. */
const MAIN = `package main

import (
	"os"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/etcdutl/v3/etcdutl"
	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() {
	if len(os.Args) < 2 || os.Args[1] != "etcdutl" {
		etcdmain.Main(os.Args)
		return
	}
	root := &cobra.Command{Use: "etcdutl"}
	root.PersistentFlags().StringVarP(&etcdutl.OutputFormat, "write-out", "w", "simple", "output format")
	root.AddCommand(etcdutl.NewSnapshotCommand())
	root.SetArgs(os.Args[2:])
	if root.Execute() != nil {
		os.Exit(1)
	}
}
`;

function built(version: string): EtcdRelease {
  const modules = ["server", "etcdutl"].map((name) => `go.etcd.io/etcd/${name}/v3@v${version}`);
  const program = fromGo(`etcd and etcdutl ${version}`, MAIN, modules);
  const server = join(program.directory, "program");
  return { program, server, tool: [server, "etcdutl"] };
}

export const ETCD_RELEASES: Readonly<Record<EtcdVersion, EtcdRelease>> = {
  "3.4": { program: ETCD, server: "etcd", tool: ["etcdctl"] },
  "3.5": built("3.5.37"),
  "3.6": built("3.6.18"),
  "3.7": built("3.7.5"),
};

export const ETCD_VERSIONS = Object.keys(ETCD_RELEASES) as readonly EtcdVersion[];
