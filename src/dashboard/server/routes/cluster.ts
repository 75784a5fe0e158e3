import { type ClusterView, readCluster } from "../../../incidents/cluster.ts";
import { type NoInput, type Query, query } from "../route.ts";

export const getCluster: Query<NoInput, ClusterView> = query({}, (_input, context) => readCluster(context));
