package kubernetes

import (
	"fmt"
	"maps"
	"net/http"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"

	"coordd.dev/internal/testenv"
)

// rollOut acts as the kubelet until the StatefulSet is up to date. It runs coordd with the pod specs that the API
// server has admitted.
func (r *reader) rollOut() {
	r.t.Helper()
	eventually(r.t, func() error {
		set, objects := get[appsv1.StatefulSet](r.api, r.api.statefulSets()+"/coordd"), r.api.pods()
		current := 0
		for _, object := range objects {
			p := r.pods[slices.IndexFunc(r.pods, func(p *pod) bool { return p.name == object.Name })]
			switch {
			case object.Spec.NodeName == "":
			case object.DeletionTimestamp != nil:
				p.delete()
				r.api.delete(r.api.path("pods/" + p.name))
			case p.running == nil || p.running.ProcessState != nil:
				r.assign(p, r.api, object)
				start(p)
			case p.endpoint.Load() == nil:
			case object.Status.Phase != corev1.PodRunning:
				r.api.markReady(p.name)
			case object.Labels[appsv1.StatefulSetRevisionLabel] == set.Status.UpdateRevision:
				current++
			}
		}
		if set.Status.ObservedGeneration != set.Generation || current < len(r.pods) {
			return fmt.Errorf("%d pods are ready and up to date", current)
		}
		return nil
	})
	for i, object := range r.api.pods() {
		r.project(r.pods[i], r.api, object)
	}
}

// startSample runs the sample client's container, and waits until it is the leader.
func (r *reader) startSample() {
	r.t.Helper()
	shop := r.api.in(r.t, "shop")
	var objects []corev1.Pod
	eventually(r.t, func() error {
		if objects = shop.pods(); len(objects) == 0 || objects[0].Spec.NodeName == "" {
			return fmt.Errorf("the sample client is not scheduled: %v", objects)
		}
		return nil
	})
	p := &pod{machine: r.machine, manifests: r.manifests, name: objects[0].Name, log: new(podLog)}
	r.assign(p, shop, objects[0])
	p.mountRoot()
	r.connect(p.name)
	command := p.manifests.container().Command
	p.running = p.exec(command[0], command[1:]...)
	p.running.Stdout, p.running.Stderr = p.log, p.log
	testenv.Must(r.t, p.running.Start())
	p.log.await(r.t, `(?m)^leader\s`)
	shop.markReady(p.name)
	r.sample = p
}

// assign gives a stopped pod the spec and volumes of an API object.
func (r *reader) assign(p *pod, api *controlPlane, object corev1.Pod) {
	p.manifests.set = p.manifests.set.DeepCopy()
	p.manifests.set.Spec.Template.Spec = object.Spec
	// TestNodes uses the real probe periods. Here they would only slow down each restart.
	if c := p.manifests.container(); c.ReadinessProbe != nil {
		c.StartupProbe.PeriodSeconds, c.ReadinessProbe.PeriodSeconds = 1, 1
	}
	r.project(p, api, object)
}

// project writes the current Secrets and ConfigMaps, and new tokens, to a pod's volumes.
func (r *reader) project(p *pod, api *controlPlane, object corev1.Pod) {
	r.t.Helper()
	_, _, group := p.manifests.ids()
	for _, volume := range object.Spec.Volumes {
		files := make(map[string]string)
		switch {
		case volume.Secret != nil:
			for name, content := range get[corev1.Secret](api, api.path("secrets/"+volume.Secret.SecretName)).Data {
				files[name] = string(content)
			}
		case volume.ConfigMap != nil:
			files = get[corev1.ConfigMap](api, api.path("configmaps/"+volume.ConfigMap.Name)).Data
		case volume.Projected != nil:
			for _, source := range volume.Projected.Sources {
				if source.ConfigMap != nil {
					maps.Copy(files, get[corev1.ConfigMap](api, api.path("configmaps/"+source.ConfigMap.Name)).Data)
				}
				if token := source.ServiceAccountToken; token != nil {
					files[token.Path] = api.podToken(object, token)
				}
			}
		default:
			continue
		}
		r.writeVolume(volume.Name, files, group)
	}
}

// podToken requests a token that is bound to a pod, as the kubelet does.
func (c *controlPlane) podToken(pod corev1.Pod, projection *corev1.ServiceAccountTokenProjection) string {
	c.t.Helper()
	request := authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{
		ExpirationSeconds: projection.ExpirationSeconds,
		BoundObjectRef:    &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Pod", Name: pod.Name, UID: pod.UID},
	}}
	if projection.Audience != "" {
		request.Spec.Audiences = []string{projection.Audience}
	}
	testenv.Must(c.t, c.request(http.MethodPost, c.path("serviceaccounts/"+pod.Spec.ServiceAccountName+"/token"), request, &request))
	return request.Status.Token
}
