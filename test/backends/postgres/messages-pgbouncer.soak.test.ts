import { queueConformance, topicConformance } from "../messages/suite.ts";
import { fixtureFor } from "./suites.ts";

queueConformance(fixtureFor("pgbouncer"));
topicConformance(fixtureFor("pgbouncer"));
