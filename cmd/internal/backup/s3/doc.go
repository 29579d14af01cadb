// Package s3 stores files as objects in a bucket of Amazon S3 or of another server with the same
// protocol.
//
// It promises that an object exists only once it is complete, and that an Upload's memory stays
// bounded whatever its size. If the server refuses a request, the error is an Error with the
// server's code. Credentials come from the same places as for the AWS tools, and are looked up
// again during a long upload.
//
// Objects are not overwritten. Each attempt to create one first checks that its name is free, and
// then asks the server to enforce that. Only the server can decide between simultaneous writers,
// and more servers do so for a single request than for a multipart upload. So use Put for names
// that writers compete for. On a server without any conditional writes, both writers may succeed.
//
// Requests wait out an outage, so that callers keep their progress. But until the server has
// accepted a request, a failure more likely means a wrong endpoint, and is retried only briefly.
//
// It does not follow redirects. Nor does it call an EC2 instance's metadata service, because any host without
// credentials would then send requests to an address that no setting names.
//
// The AWS SDK only finds credentials and signs requests. Its S3 client would replace little of this package, which
// mostly deals with outages and with the differences between servers. minio-go refuses endpoints with a path.
//
// An Upload owns the parts that are not stored yet. A Bucket is safe for concurrent use.
package s3
