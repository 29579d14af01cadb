// Package pods tests the Kubernetes manifests without Kubernetes. It starts the containers as the kubelet would, each pod
// with a new address, and does the work of the controllers.
package pods
