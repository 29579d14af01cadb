//go:build linux

package pods

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/manykv/manykv/internal/testkit"
)

// object has the fields of a manifest that the test uses.
type object struct {
	Kind     string
	Metadata struct{ Name string }
	Spec     struct {
		Replicas                 int
		PublishNotReadyAddresses bool // Services only
		Template                 template

		// Only a CronJob has these.
		Schedule, ConcurrencyPolicy string
		JobTemplate                 struct{ Spec struct{ Template template } }

		policy
	}
}

type template struct {
	Metadata struct{ Labels map[string]string }
	Spec     struct {
		TerminationGracePeriodSeconds int
		SecurityContext               struct{ RunAsUser, RunAsGroup, FSGroup uint32 }
		Containers                    []container
		Volumes                       []volume
	}
}

type container struct {
	Args []string
	Env  []struct {
		Name, Value string
		ValueFrom   struct {
			FieldRef         struct{ FieldPath string }
			ResourceFieldRef struct{ Resource, Divisor string }
		}
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	ReadinessProbe struct{ HTTPGet struct{ Path, Port string } }
	Resources      struct{ Limits map[string]string }
	VolumeMounts   []struct {
		Name, MountPath string
		ReadOnly        bool
	}
}

// volume has fields only for volumes with Secrets or claims; others belong to their pod's name.
type volume struct {
	Name                  string
	Secret                struct{ SecretName string }
	PersistentVolumeClaim struct{ ClaimName string }
	Projected             struct {
		Sources []struct{ Secret struct{ Name string } }
	}
}

func (v volume) secrets() []string {
	var names []string
	for _, s := range v.Projected.Sources {
		names = append(names, s.Secret.Name)
	}
	if v.Secret.SecretName != "" {
		names = append(names, v.Secret.SecretName)
	}
	return names
}

func manifests(t *testing.T, file string) []object {
	t.Helper()
	b, err := os.ReadFile(file)
	testkit.Must(t, err)
	return decodeAll[object](t, b)
}

// decodeAll decodes the documents of a YAML text.
func decodeAll[T any](t *testing.T, b []byte) (objects []T) {
	t.Helper()
	for d := yaml.NewDecoder(bytes.NewReader(b)); ; {
		var document any
		if err := d.Decode(&document); errors.Is(err, io.EOF) {
			return objects
		} else {
			testkit.Must(t, err)
		}
		b, err := json.Marshal(document) // its field names match case-insensitively
		testkit.Must(t, err)
		var o T
		testkit.Must(t, json.Unmarshal(b, &o))
		objects = append(objects, o)
	}
}

// one returns the only object of a kind.
func one(t *testing.T, objects []object, kind string) object {
	t.Helper()
	i := slices.IndexFunc(objects, func(o object) bool { return o.Kind == kind })
	if i < 0 {
		t.Fatalf("the manifests have no %s", kind)
	}
	return objects[i]
}

var reference = regexp.MustCompile(`\$\$|\$\([A-Za-z_][A-Za-z0-9_.-]*\)`)

// expand replaces $(NAME) with the variable's value as the kubelet does. $$ becomes $, and unknown names stay.
func expand(text string, env []string) string {
	return reference.ReplaceAllStringFunc(text, func(found string) string {
		if found == "$$" {
			return "$"
		}
		name := found[2:len(found)-1] + "="
		for _, v := range slices.Backward(env) {
			if value, ok := strings.CutPrefix(v, name); ok {
				return value
			}
		}
		return found
	})
}

// environment returns env with the container's variables. fields maps the paths of the pod's fields to their values.
func (c container) environment(env []string, fields map[string]string) ([]string, error) {
	for _, e := range c.Env {
		value := expand(e.Value, env)
		if path := e.ValueFrom.FieldRef.FieldPath; path != "" {
			value = fields[path]
			if value == "" {
				return nil, fmt.Errorf("%s: a pod has no field %s", e.Name, path)
			}
		}
		if from := e.ValueFrom.ResourceFieldRef; from.Resource != "" {
			limit, ok := c.Resources.Limits[strings.TrimPrefix(from.Resource, "limits.")]
			if !ok {
				return nil, fmt.Errorf("%s: the container has no %s", e.Name, from.Resource)
			}
			number, err := quotient(limit, from.Divisor)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", e.Name, err)
			}
			value = strconv.Itoa(number)
		}
		env = append(env, e.Name+"="+value)
	}
	return env, nil
}

// quotient divides quantities such as 1Gi, and rounds up.
func quotient(value, divisor string) (int, error) {
	v, err := quantity(value)
	if err != nil {
		return 0, err
	}
	d, err := quantity(divisor)
	return (v + d - 1) / max(d, 1), err
}

func quantity(text string) (int, error) {
	number := strings.TrimRight(text, "KMGi")
	n, err := strconv.Atoi(number)
	unit, known := map[string]int{"": 1, "Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30}[text[len(number):]]
	if err != nil || !known || n < 1 {
		return 0, fmt.Errorf("%q: want a number of bytes, KiB, MiB or GiB, such as 1Gi", text)
	}
	return n * unit, nil
}
