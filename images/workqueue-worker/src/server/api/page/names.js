// Writes the names of files and items as people read them.

/** The queue writes `%` and bytes that are not text as `%` and two hex digits. */
export function fileName(encoded) {
  return encoded.replaceAll('%25', '%');
}

/** The name under which people know an item: that of its file, or its id. */
export function itemName(item) {
  const [first, second] = item.files;
  if (first && !second) return fileName(first.name);
  return item.name ? fileName(item.name) : item.id;
}
