package check

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/util/jsonpath"
)

// The simulation's delays, in seconds.
const (
	controllerDelay = 1  // until the controller has seen a new template, or replaced a deleted pod
	startTime       = 1  // from then until the pod is ready
	catchUpTime     = 30 // from then until its replicas have caught up
	proxyDelay      = 3  // until kube-proxy has applied a change of the Service
)

// simulation has the objects of a Helm release, and answers commands of kubectl and helm. Its time passes only while a
// command sleeps or waits. It fails the test if a command would harm the clients of pods that stop at once.
type simulation struct {
	t                  *testing.T
	namespace, release string
	values             string
	now                int

	set        appsv1.StatefulSet
	appliedAt  int // when set last changed
	service    corev1.Service
	selectedAt int // when its selector last changed
	pods       []simulatedPod
	deleted    []int // the ordinals of deleted pods, in order
}

type simulatedPod struct {
	template  corev1.PodTemplateSpec
	createdAt int
	broken    bool // set if it never becomes ready
}

func simulate(t *testing.T, namespace, release, given string) *simulation {
	t.Helper()
	s := &simulation{t: t, namespace: namespace, release: release, values: given}
	s.set, s.service = s.render()
	s.set.Generation = 1
	for range *s.set.Spec.Replicas {
		s.pods = append(s.pods, simulatedPod{template: s.set.Spec.Template})
	}
	s.now = 1000
	return s
}

type objectsOfRelease struct {
	set     appsv1.StatefulSet
	service corev1.Service
}

// renderings caches the chart's objects, because the tests simulate the same releases hundreds of times.
var renderings sync.Map

func (s *simulation) render() (appsv1.StatefulSet, corev1.Service) {
	key := [3]string{s.release, s.namespace, s.values}
	cached, ok := renderings.Load(key)
	if !ok {
		rendered, err := render(s.release, s.namespace, s.values)
		if err != nil {
			s.t.Fatal(err)
		}
		services := documents(rendered["manykv/templates/services.yaml"])
		cached = objectsOfRelease{decode[appsv1.StatefulSet](s.t, rendered[setFile]), decode[corev1.Service](s.t, services[len(services)-1])}
		renderings.Store(key, cached)
	}
	objects := cached.(objectsOfRelease)
	return *objects.set.DeepCopy(), *objects.service.DeepCopy()
}

func revisionOf(template corev1.PodTemplateSpec) string {
	encoded, _ := template.Marshal() // it cannot fail for a decoded object
	return fmt.Sprint(crc32.ChecksumIEEE(encoded))
}

func (s *simulation) podName(ordinal int) string { return fmt.Sprint(s.set.Name, "-", ordinal) }

func (s *simulation) ordinal(name string) int {
	for i := range s.pods {
		if name == s.podName(i) {
			return i
		}
	}
	s.t.Fatalf("there is no pod %s", name)
	return 0
}

func (s *simulation) ready(ordinal int) bool {
	return !s.pods[ordinal].broken && s.now >= s.pods[ordinal].createdAt+startTime
}

func (s *simulation) podLabels(ordinal int) labels.Set {
	template := s.pods[ordinal].template
	return labels.Merge(template.Labels, labels.Set{
		appsv1.StatefulSetPodNameLabel: s.podName(ordinal), appsv1.ControllerRevisionHashLabelKey: revisionOf(template),
	})
}

// endpoints returns the ordinals of the ready pods that the Service selects.
func (s *simulation) endpoints() (ordinals []int) {
	for i := range s.pods {
		if s.ready(i) && labels.SelectorFromSet(s.service.Spec.Selector).Matches(s.podLabels(i)) {
			ordinals = append(ordinals, i)
		}
	}
	return ordinals
}

// healthyAt returns when all replicas will have caught up; false if they never will.
func (s *simulation) healthyAt() (at int, ok bool) {
	for _, p := range s.pods {
		if p.broken {
			return 0, false
		}
		at = max(at, p.createdAt+startTime+catchUpTime)
	}
	return at, true
}

// answer returns the output of a command, and whether it succeeds.
func (s *simulation) answer(args []string) (out string, ok bool) {
	line := strings.Join(args, " ")
	if args[0] == "sleep" {
		seconds, err := strconv.Atoi(args[1])
		s.now += seconds
		return "", err == nil
	}
	if args[1] != "-n" || args[2] != s.namespace {
		s.t.Fatalf("%s: want the namespace %s", line, s.namespace)
	}
	switch args[0] + " " + args[3] {
	case "helm upgrade":
		return "", s.upgrade(args[4], line)
	case "kubectl get":
		return s.get(args[4:])
	case "kubectl patch":
		s.patch(args[4], args[slices.Index(args, "-p")+1])
		return "", true
	case "kubectl delete":
		s.deletePod(s.ordinal(strings.TrimPrefix(args[4], "pod/")))
		return "", true
	case "kubectl exec":
		at, ok := s.healthyAt()
		ok = ok && s.ready(s.ordinal(args[4])) && strings.Contains(line, " -- /manykv status --wait ")
		s.now = max(s.now, at)
		return "", ok
	}
	s.t.Fatalf("the test does not know the command %s", line)
	return "", false
}

func (s *simulation) upgrade(release, command string) bool {
	if release != s.release || strings.Contains(command, "--dry-run") {
		return release == s.release
	}
	s.values, _ = upgrade(s.t, s.values, command)
	set, _ := s.render() // Helm keeps the additions that others have made to the Service
	onDelete := set.Spec.UpdateStrategy.Type == appsv1.OnDeleteStatefulSetStrategyType
	if onDelete && set.Spec.UpdateStrategy.RollingUpdate != nil {
		return false // the API server refuses this
	}
	for i, p := range s.pods {
		if !onDelete && revisionOf(p.template) != revisionOf(set.Spec.Template) {
			s.t.Errorf("%s: Kubernetes would restart %s", command, s.podName(i))
		}
	}
	set.Status = s.observed().Status
	set.Generation = s.set.Generation + 1
	s.set, s.appliedAt = set, s.now
	return true
}

// observed returns the StatefulSet with the status that its controller has reported by now.
func (s *simulation) observed() *appsv1.StatefulSet {
	if s.now >= s.appliedAt+controllerDelay {
		s.set.Status = appsv1.StatefulSetStatus{ObservedGeneration: s.set.Generation, UpdateRevision: revisionOf(s.set.Spec.Template)}
	}
	return &s.set
}

func (s *simulation) get(args []string) (out string, ok bool) {
	var object any
	switch kind, name, _ := strings.Cut(args[0], "/"); {
	case kind == "statefulset" && args[1] == "-l":
		selector, err := labels.Parse(args[2])
		if err != nil || !selector.Matches(labels.Set(s.set.Labels)) {
			return "", err == nil
		}
		object = &appsv1.StatefulSetList{Items: []appsv1.StatefulSet{s.set}}
	case kind == "statefulset" && name == s.set.Name:
		object = s.observed()
	case kind == "pod" && s.now >= s.pods[s.ordinal(name)].createdAt:
		ready := corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionFalse}
		if s.ready(s.ordinal(name)) {
			ready.Status = corev1.ConditionTrue
		}
		object = &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Labels: s.podLabels(s.ordinal(name))},
			Status:     corev1.PodStatus{Conditions: []corev1.PodCondition{{Type: corev1.PodScheduled, Status: corev1.ConditionTrue}, ready}},
		}
	default:
		return "", slices.Contains(args, "--ignore-not-found")
	}
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(object)
	if err != nil {
		s.t.Fatal(err)
	}
	var text strings.Builder
	path := jsonpath.New("").AllowMissingKeys(true) // as kubectl does
	ok = path.Parse(strings.TrimPrefix(args[len(args)-1], "jsonpath=")) == nil && path.Execute(&text, fields) == nil
	return text.String(), ok
}

// patch applies a JSON merge patch to the Service's selector.
func (s *simulation) patch(object, text string) {
	var patch struct {
		Spec struct{ Selector map[string]*string }
	}
	if err := json.Unmarshal([]byte(text), &patch); err != nil || object != "service/"+s.service.Name {
		s.t.Fatalf("cannot patch %s with %s: %v", object, text, err)
	}
	before := maps.Clone(s.service.Spec.Selector)
	for key, value := range patch.Spec.Selector {
		delete(s.service.Spec.Selector, key)
		if value != nil {
			s.service.Spec.Selector[key] = *value
		}
	}
	if maps.Equal(before, s.service.Spec.Selector) {
		return
	}
	s.selectedAt = s.now
	if len(s.endpoints()) == 0 {
		s.t.Errorf("the Service has no endpoints after %s", text)
	}
}

func (s *simulation) deletePod(ordinal int) {
	if at, ok := s.healthyAt(); !ok || at > s.now {
		s.t.Errorf("%s is deleted while the cluster is not healthy", s.podName(ordinal))
	}
	if len(s.pods) > 1 && (slices.Contains(s.endpoints(), ordinal) || s.now < s.selectedAt+proxyDelay) {
		s.t.Errorf("%s is deleted while it may get new connections", s.podName(ordinal))
	}
	s.deleted = append(s.deleted, ordinal)
	template := s.set.Spec.Template
	s.pods[ordinal] = simulatedPod{template, s.now + controllerDelay, strings.HasSuffix(template.Spec.Containers[0].Image, ":broken")}
}
