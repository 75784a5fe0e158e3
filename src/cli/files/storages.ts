/** Converts `--storage` values to file storages. */
import { directory, type FileStorage, hdfs, s3 } from "../../backends/files/index.ts";
import { usageError } from "../failure.ts";

const S3_PARAMETERS = ["endpoint", "region"];

/** Parses a `--storage` value. Does not access the storage. */
export function storageOf(text: string): FileStorage {
  // A scheme followed by a single slash counts as a URL, so that a mistyped URL is not treated as a local directory.
  const [, scheme, rest = ""] = /^\s*([a-z][a-z0-9+.-]+):(\/.*)/is.exec(text) ?? [];
  if (scheme === undefined) return directory(text);
  if (!rest.startsWith("//")) throw invalid(`write ${scheme}:// for a URL, or start a path with ./`);
  switch (scheme.toLowerCase()) {
    case "file":
      return directory(`file:${rest}`);
    case "glusterfs":
      if (!rest.startsWith("///")) throw invalid("mount the volume, and use a path such as glusterfs:///mnt/volume");
      return directory(rest.slice(2), { mount: "glusterfs" });
    case "hdfs":
    case "webhdfs":
    case "swebhdfs":
    case "http":
    case "https":
      return hdfs(text);
    case "s3":
      return bucketOf(text);
    default:
      throw invalid("use a path, or a glusterfs://, webhdfs://, swebhdfs:// or s3:// URL");
  }
}

/** Parses an S3 URL. As in the AWS CLI, the prefix is not percent-decoded. */
function bucketOf(url: string): FileStorage {
  const [, bucket, prefix = "", query] = /^s3:\/\/([\w.-]+)(?:\/([^?]*))?(?:\?(.*))?$/is.exec(url.trim()) ?? [];
  if (bucket === undefined) {
    throw invalid("use s3://bucket/prefix, with credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
  }
  const parameters = new URLSearchParams(query);
  if ([...parameters.keys()].some((key) => !S3_PARAMETERS.includes(key) || parameters.getAll(key).length > 1)) {
    throw invalid(`the only parameters are ${S3_PARAMETERS.join(" and ")}, each at most once`);
  }
  return s3({ bucket, ...(prefix !== "" && { prefix }), ...Object.fromEntries(parameters) });
}

function invalid(remedy: string): Error {
  return usageError(`--storage is not valid: ${remedy}`);
}
