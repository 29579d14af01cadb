// Package kube makes the few Kubernetes API calls that a manykv pod needs: reading the desired number of pods of its
// StatefulSet and the endpoints of a Service, and reading, creating and changing a Secret.
//
// It promises to use only the pod's service account. It reads token and CA for every attempt, since Kubernetes replaces
// them, and uses no proxy and follows no redirect. If an attempt is throttled, gets no answer or has an expired token, it
// retries after the pause requested by the server, until the context ends. So a change may have been applied although the
// retry returns ErrConflict: read the object again to find out. A Secret is changed only if it has not changed since it was
// read.
//
// It refuses answers over a size limit, and names that Kubernetes does not allow.
package kube
