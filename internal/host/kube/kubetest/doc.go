// Package kubetest is a fake Kubernetes API server for tests, on loopback. It supports Secrets, StatefulSets and the endpoints of
// Services in one namespace and answers like the real one (kube-apiserver 1.36), errors included. It keeps everything in memory and starts
// no pods.
//
// The server ends with the test that started it.
package kubetest
