package kubernetes

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"

	"coordd.dev/internal/testenv"
)

// placementTests check where the real controllers and scheduler put the pods. No container runs.
var placementTests = map[string]func(*controlPlane){
	"drain-3":     func(c *controlPlane) { testDrain(c, 3) },
	"drain-5":     func(c *controlPlane) { testDrain(c, 5) },
	"upgrade":     testUpgradeSeparatesPods,
	"one-machine": testOneMachine,
	"plaintext":   testPlaintextOnOneMachine,
	"zones":       testZones,
}

func testDrain(c *controlPlane, replicas int) {
	c.provision(replicas)
	c.apply(with() + fmt.Sprintf("replicas: [{name: coordd, count: %d}]", replicas))
	separate := slices.Repeat([]int{1}, replicas)
	c.expect(separate...)

	c.drain()
	c.expect(separate[1:]...)
	for _, pod := range c.pods() {
		eviction := policyv1.Eviction{}
		eviction.APIVersion, eviction.Kind, eviction.Name = "policy/v1", "Eviction", pod.Name
		if pod.Spec.NodeName == c.machine(1) {
			err := c.request(http.MethodPost, c.path("pods/"+pod.Name+"/eviction"), eviction, nil)
			if err == nil || !strings.Contains(err.Error(), "disruption budget") {
				c.t.Fatalf("second eviction: got %v, want a violation of the disruption budget", err)
			}
		}
	}

	c.delete("/api/v1/nodes/" + c.machine(0))
	c.deletePending()
	c.expect(separate[1:]...)
	c.addMachine(9, "z0")
	c.expect(separate...)

	// A rolling update needs no spare machine.
	c.kubectl("rollout restart statefulset/coordd")
	c.expect(separate...)
}

// testUpgradeSeparatesPods starts without the anti-affinity rule. Its drain is the negative
// control for testDrain.
func testUpgradeSeparatesPods(c *controlPlane) {
	c.provision(3)
	c.apply(with("shared-machines"))
	c.expect(1, 1, 1)
	c.drain()
	c.expect(1, 2)
	c.addMachine(9, "z0")
	c.apply(with())
	c.expect(1, 1, 1)
}

// testOneMachine upgrades without the shared-machines component, and then recovers as the manual describes.
func testOneMachine(c *controlPlane) {
	c.provision(1)
	shared := with() + block(c.t, "components/shared-machines")
	c.apply(shared)
	c.expect(3)
	c.apply(with() + "images: [{name: coordd, newTag: next}]")
	c.expect(2) // the rollout stops, so the quorum survives
	c.apply(shared + "images: [{name: coordd, newTag: next}]")
	c.settle()
	c.deletePending()
	c.expect(3)
}

func testPlaintextOnOneMachine(c *controlPlane) {
	c.provision(1)
	c.apply("resources: [deploy/kubernetes/plaintext]")
	c.expect(3)
}

// testZones checks that the manual's patch keeps an evicted pod out of the other pods' zones.
func testZones(c *controlPlane) {
	c.provision(3)
	c.apply(with() + block(c.t, "minDomains"))
	c.expect(1, 1, 1)
	c.addMachine(8, "z1")
	c.drain()
	c.expect(1, 1)
	c.addMachine(9, "z0")
	c.expect(1, 1, 1)
}

// provision replaces all machines with new ones, each in its own zone, and creates volumes that any of them can mount.
func (c *controlPlane) provision(machines int) {
	c.delete("/api/v1/nodes")
	for i := range machines {
		c.addMachine(i, fmt.Sprint("z", i))
	}
	for i := range max(machines, 3) {
		c.put(fmt.Sprintf("/api/v1/persistentvolumes/%s-%d", c.namespace, i), `{apiVersion: v1, kind: PersistentVolume, spec: {
			capacity: {storage: 10Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /unused},
			claimRef: {namespace: %s, name: data-coordd-%d}}}`, c.namespace, i)
	}
}

// machine returns the name of a machine. Tests use different names, so that a drain never sees another test's pods.
func (c *controlPlane) machine(i int) string { return fmt.Sprintf("%s-%d", c.namespace, i) }

func (c *controlPlane) addMachine(i int, zone string) {
	name := c.machine(i)
	c.put("/api/v1/nodes/"+name, `{apiVersion: v1, kind: Node,
		metadata: {labels: {kubernetes.io/hostname: %s, topology.kubernetes.io/zone: %s}},
		status: {capacity: {cpu: "64", memory: 64Gi, pods: "100"}}}`, name, zone)
}

func (c *controlPlane) apply(kustomization string) {
	c.t.Helper()
	c.kubectl("apply -k " + overlay(c.t, kustomization))
}

// drain drains the first machine. It also adds the taint that the node lifecycle controller would add.
func (c *controlPlane) drain() {
	c.t.Helper()
	machine := c.machine(0)
	c.kubectl("taint node " + machine + " node.kubernetes.io/unschedulable:NoSchedule")
	c.kubectl("drain " + machine + " --grace-period=0 --timeout=2m")
}

func (c *controlPlane) delete(path string) {
	c.t.Helper()
	testenv.Must(c.t, c.request(http.MethodDelete, path, map[string]int{"gracePeriodSeconds": 0}, nil))
}

func (c *controlPlane) deletePending() { c.delete(c.path("pods?fieldSelector=spec.nodeName=")) }

func (c *controlPlane) pods() []corev1.Pod { return get[corev1.PodList](c, c.path("pods")).Items }

func (c *controlPlane) statefulSets() string {
	return "/apis/apps/v1/namespaces/" + c.namespace + "/statefulsets"
}

// markReady reports that a pod is ready.
func (c *controlPlane) markReady(pod string) {
	c.put(c.path("pods/"+pod+"/status"), `{apiVersion: v1, kind: Pod,
		status: {phase: Running, conditions: [{type: Ready, status: "True", lastTransitionTime: "2020-01-01T00:00:00Z"}]}}`)
}

// expect waits until the occupied machines have the given numbers of pods, in ascending order, and the scheduler has
// rejected any remaining pods.
func (c *controlPlane) expect(want ...int) {
	c.t.Helper()
	eventually(c.t, func() error {
		got, complete := c.settle()
		if slices.Equal(got, want) {
			return nil
		}
		err := fmt.Errorf("pods per machine: got %v, want %v", got, want)
		if complete { // no pod will move again
			c.t.Fatal(err)
		}
		return err
	})
}

// settle acts as the kubelet until the rollout is complete or blocked. It returns the numbers of pods per machine.
func (c *controlPlane) settle() (counts []int, complete bool) {
	c.t.Helper()
	machines := make(map[string]int)
	eventually(c.t, func() error {
		clear(machines)
		set := get[appsv1.StatefulSet](c, c.statefulSets()+"/coordd")
		var running, rejected, outdated int32
		for _, pod := range c.pods() {
			switch {
			case pod.DeletionTimestamp != nil && pod.Spec.NodeName != "":
				c.delete(c.path("pods/" + pod.Name))
			case pod.Status.Phase == corev1.PodRunning:
				running++
				machines[pod.Spec.NodeName]++
			case pod.Spec.NodeName != "":
				c.markReady(pod.Name)
			case len(pod.Status.Conditions) > 0 && strings.Contains(pod.Status.Conditions[0].Message, "didn't match pod"):
				rejected++ // because of anti-affinity or topology spread, not because of an unbound volume
			}
			if pod.Labels[appsv1.StatefulSetRevisionLabel] != set.Status.UpdateRevision {
				outdated++
			}
		}
		if set.Status.ObservedGeneration != set.Generation || running+rejected != *set.Spec.Replicas || outdated > 0 && rejected == 0 {
			return fmt.Errorf("the rollout has %d running, %d rejected and %d outdated pods", running, rejected, outdated)
		}
		complete = rejected == 0
		return nil
	})
	return slices.Sorted(maps.Values(machines)), complete
}
