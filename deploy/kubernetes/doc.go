// Package kubernetes tests the Kubernetes manifests: the tls and plaintext variants, the components and
// the sample client. See docs/kubernetes.md for how to use them.
//
// No test uses an existing Kubernetes cluster. There are three levels:
//
//   - Most tests decode the manifests as the API server does, and check that they are consistent with
//     each other and with coordd.
//   - TestNodes (make test-packages) imitates the kubelet and starts real nodes, using a network
//     namespace in place of each pod.
//   - TestControlPlane (make test-kubernetes) adds a real API server, scheduler and controller manager
//     in a private network. It checks admission and placement, and runs the commands in the manual.
package kubernetes
