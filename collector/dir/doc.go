// Package dir reads and watches directories of Kubernetes YAML and JSON.
//
// Source makes a directory the source of a collector. Read and Watch return the raw objects,
// including the bodies of Secrets, for the live data of an edge. All three interpret a directory in
// the same way:
//
//   - Files named *.yaml, *.yml and *.json are read, in all directories that are not hidden. Names
//     that begin with a dot are hidden. Symbolic links to files are followed, as in a mounted
//     ConfigMap. Symbolic links to directories are not, except for the root itself.
//   - A file may have several documents, and a List several objects. If an object occurs more than
//     once, the one in the first file counts, in the order of paths, or the first one in a file.
//   - What cannot be read is unknown, not absent. An object stays as it was last seen while its
//     file, document or directory cannot be read. It is deleted only when everything that could
//     contain it has been read without finding it.
//   - A file that is renamed into place is read at once. A file that is written in place is read
//     when it has stopped changing. An object that seems to be deleted is checked again a moment
//     later, and when the files that waited then have been read. Small files are read before large
//     ones that wait.
//
// Each limit has a finding that names the file. Other packages interpret the objects.
package dir
