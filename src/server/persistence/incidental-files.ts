/** Entries that file managers, operating systems and version control put into a directory that its user considers empty. */

const NAMES: readonly string[] = [
  // Version control
  ".gitkeep",
  ".gitignore",
  ".keep",
  ".hgkeep",
  ".placeholder",
  // macOS
  ".ds_store",
  ".localized",
  "icon\r",
  ".fseventsd",
  ".spotlight-v100",
  ".metadata_never_index",
  ".temporaryitems",
  ".trashes",
  // Windows
  "thumbs.db",
  "ehthumbs.db",
  "desktop.ini",
  "$recycle.bin",
  "system volume information",
  // Linux
  "lost+found",
  ".directory",
];

/** On a volume without extended attributes, macOS keeps those of `name` in `._name`. */
const ATTRIBUTES_PREFIX = "._";

export function isIncidental(name: string): boolean {
  return NAMES.includes(name.toLowerCase()) || name.startsWith(ATTRIBUTES_PREFIX);
}
