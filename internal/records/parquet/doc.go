// Package parquet reads and writes pairs as Parquet files. It is separate from package records so that the
// gateways do not link the library.
//
// It reads one page of each needed column at a time. A file that is damaged, or whose pages would need too much
// memory, gets an error. Damage inside a page can only be found for certain if the file has checksums. Types that
// Parquet lacks are taken from the metadata of Arrow, pandas and Spark (hints.go); a column whose text would lose
// information is an error, unless the caller accepts that.
//
// Besides the types in docs/formats.md, it reads BSON as its bytes, with a warning, and a pandas interval as an object like
// {"left":0,"right":5,"closed":"right"}. Geometries, tensors and other extension types yield their underlying values if
// the caller accepts records.Lossy. Variants and periods of business days are refused. Pages may be compressed with
// Snappy, gzip, zstd, Brotli or LZ4.
//
// The library trusts the sizes in a file: a flipped bit can make it allocate gigabytes, or loop until memory runs out.
// So it never reads the file. It gets a checked schema (footer.go) and checked pages (pages.go, encoded.go, stream.go),
// and its panics become errors.
package parquet
