import { releasedTests } from "../../scripts/released-tests/suite.mjs";

releasedTests("gate");
