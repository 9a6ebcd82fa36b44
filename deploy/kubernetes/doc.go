// Package kubernetes tests the Kubernetes manifests in the tls and plaintext directories. See
// docs/kubernetes.md for how to use the manifests.
//
// The tests do not require a Kubernetes cluster. They decode the manifests the way the API server
// does. They then check that the manifests are consistent with each other and with coordd. TestNodes
// imitates the kubelet and starts real nodes, using a network namespace in place of each pod.
package kubernetes
