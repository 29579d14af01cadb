// Package pods tests the Kubernetes manifests without Kubernetes. It starts the containers as the kubelet would, each pod
// with a new address, and does the work of the controllers.
//
// This package is for manykv's own tests, and is not part of its public API.
package pods
