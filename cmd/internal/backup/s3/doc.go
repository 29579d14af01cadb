// Package s3 stores files as objects in a bucket of Amazon S3 or of another server with the same
// protocol.
//
// It promises that an object exists only once it is complete, and that memory stays bounded
// whatever its size. If the server refuses a request, the error is an Error with the server's code;
// after failures that may be temporary, requests are retried. Credentials come from the same places
// as for the AWS tools, and are looked up again during a long upload.
//
// It never calls an EC2 instance's metadata service, does not follow redirects, and logs nothing.
//
// An Upload owns the parts that are not stored yet. A Bucket is safe for concurrent use.
package s3
