package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
)

// StatefulSet describes the pods that a StatefulSet should have.
type StatefulSet struct {
	First    int    // the lowest ordinal of its pods
	Replicas int    // the desired number of pods
	Service  string // its headless Service
	// Changed reports whether its specification was changed since it was created.
	Changed bool
}

// Has reports whether the set should have a pod with this ordinal.
func (s StatefulSet) Has(ordinal int) bool { return ordinal >= s.First && ordinal < s.First+s.Replicas }

// StatefulSet reads a StatefulSet. The error is also ErrNotFound if it is being deleted, because it creates no more
// pods.
func (c *Client) StatefulSet(ctx context.Context, name string) (StatefulSet, error) {
	if err := checkName("stateful set", name); err != nil {
		return StatefulSet{}, err
	}
	b, err := c.call(ctx, http.MethodGet, "/apis/apps/v1/namespaces/"+c.namespace+"/statefulsets/"+name, nil)
	var s StatefulSet
	if err == nil {
		s, err = decodeStatefulSet(b)
	}
	if err != nil {
		return StatefulSet{}, fmt.Errorf("stateful set %s: %w", name, err)
	}
	return s, nil
}

func decodeStatefulSet(b []byte) (StatefulSet, error) {
	var o struct {
		Kind     string `json:"kind"`
		Metadata struct {
			DeletionTimestamp string `json:"deletionTimestamp"`
			Generation        int64  `json:"generation"` // counts the specifications
		} `json:"metadata"`
		Spec struct {
			Replicas    *int   `json:"replicas"`
			ServiceName string `json:"serviceName"`
			Ordinals    struct {
				Start int `json:"start"`
			} `json:"ordinals"`
		} `json:"spec"`
	}
	if err := json.Unmarshal(b, &o); err != nil {
		return StatefulSet{}, err
	}
	if o.Metadata.DeletionTimestamp != "" {
		return StatefulSet{}, fmt.Errorf("%w: it was marked for deletion at %s", ErrNotFound, o.Metadata.DeletionTimestamp)
	}
	// The server fills in the default, so an answer without the number is invalid.
	if o.Kind != "StatefulSet" || o.Spec.Replicas == nil || *o.Spec.Replicas < 0 || o.Spec.Ordinals.Start < 0 {
		return StatefulSet{}, fmt.Errorf("got a %q without a number of replicas", o.Kind)
	}
	return StatefulSet{First: o.Spec.Ordinals.Start, Replicas: *o.Spec.Replicas, Service: o.Spec.ServiceName, Changed: o.Metadata.Generation > 1}, nil
}

// Endpoint is an address of a pod behind a Service.
type Endpoint struct {
	Addr        netip.Addr
	Pod         string // the pod's name
	Serving     bool   // the pod is ready, even if it is terminating
	Terminating bool   // the pod is being deleted
}

// Endpoints returns the endpoints of a Service. They are up to date, unlike answers of name servers.
func (c *Client) Endpoints(ctx context.Context, service string) ([]Endpoint, error) {
	if err := checkName("service", service); err != nil {
		return nil, err
	}
	b, err := c.call(ctx, http.MethodGet, "/apis/discovery.k8s.io/v1/namespaces/"+c.namespace+"/endpointslices?labelSelector=kubernetes.io/service-name="+service, nil)
	var list struct {
		Items []struct {
			Endpoints []struct {
				Addresses []netip.Addr `json:"addresses"`
				// The condition "ready" is of no use: it is always true with publishNotReadyAddresses.
				Conditions struct {
					Serving     bool `json:"serving"`
					Terminating bool `json:"terminating"`
				} `json:"conditions"`
				TargetRef struct {
					Name string `json:"name"`
				} `json:"targetRef"`
			} `json:"endpoints"`
		} `json:"items"`
	}
	if err == nil {
		err = json.Unmarshal(b, &list)
	}
	if err != nil {
		return nil, fmt.Errorf("endpoints of service %s: %w", service, err)
	}
	var endpoints []Endpoint
	for _, slice := range list.Items {
		for _, e := range slice.Endpoints {
			for _, addr := range e.Addresses {
				endpoints = append(endpoints, Endpoint{Addr: addr, Pod: e.TargetRef.Name, Serving: e.Conditions.Serving, Terminating: e.Conditions.Terminating})
			}
		}
	}
	return endpoints, nil
}

// Secret is a named set of files.
type Secret struct {
	Name   string
	Labels map[string]string // for CreateSecret; not read
	Data   map[string][]byte

	object map[string]json.RawMessage // the whole object as read, to preserve other fields
}

// Stored reports whether the Secret was read from the server, or has been created there.
func (s *Secret) Stored() bool { return s.object != nil }

// Secret reads a Secret. The error is ErrNotFound if it does not exist.
func (c *Client) Secret(ctx context.Context, name string) (*Secret, error) {
	s := &Secret{Name: name}
	if err := checkName("secret", name); err != nil {
		return nil, err
	}
	b, err := c.call(ctx, http.MethodGet, c.secrets()+"/"+name, nil)
	if err == nil {
		err = s.take(b)
	}
	if err != nil {
		return nil, fmt.Errorf("secret %s: %w", name, err)
	}
	return s, nil
}

// CreateSecret creates a Secret. The error is ErrConflict if the name exists, possibly from an earlier attempt of this
// call.
func (c *Client) CreateSecret(ctx context.Context, s *Secret) error {
	if err := checkName("secret", s.Name); err != nil {
		return err
	}
	return c.store(ctx, "create", http.MethodPost, c.secrets(), s, map[string]any{
		"apiVersion": "v1", "kind": "Secret", "type": "Opaque",
		"metadata": map[string]any{"name": s.Name, "labels": s.Labels}, "data": s.Data,
	})
}

// UpdateSecret replaces the data of a Secret that was read. The error is ErrConflict if it has changed since,
// ErrNotFound if it was deleted.
func (c *Client) UpdateSecret(ctx context.Context, s *Secret) error {
	data, err := json.Marshal(s.Data)
	if err != nil {
		return err
	}
	object := maps.Clone(s.object)
	object["data"] = data
	return c.store(ctx, "update", http.MethodPut, c.secrets()+"/"+s.Name, s, object)
}

// store sends the object of a Secret, and updates s from the answer. verb is for errors.
func (c *Client) store(ctx context.Context, verb, method, path string, s *Secret, object any) error {
	b, err := json.Marshal(object)
	if err == nil {
		b, err = c.call(ctx, method, path, b)
	}
	if err == nil {
		err = s.take(b)
	}
	if err != nil {
		return fmt.Errorf("%s secret %s: %w", verb, s.Name, err)
	}
	return nil
}

func (c *Client) secrets() string { return "/api/v1/namespaces/" + c.namespace + "/secrets" }

// take parses the object in an answer. It requires the version, without which an update would overwrite concurrent
// changes.
func (s *Secret) take(b []byte) error {
	var o struct {
		Kind     string `json:"kind"`
		Metadata struct {
			Name            string `json:"name"`
			ResourceVersion string `json:"resourceVersion"`
		} `json:"metadata"`
		Data map[string][]byte `json:"data"`
	}
	if err := json.Unmarshal(b, &o); err != nil {
		return err
	}
	if o.Kind != "Secret" || o.Metadata.Name != s.Name || o.Metadata.ResourceVersion == "" {
		return fmt.Errorf("got a %q named %q of version %q", o.Kind, o.Metadata.Name, o.Metadata.ResourceVersion)
	}
	var object map[string]json.RawMessage
	if err := json.Unmarshal(b, &object); err != nil {
		return err
	}
	if o.Data == nil {
		o.Data = make(map[string][]byte)
	}
	s.Data, s.object = o.Data, object
	return nil
}
