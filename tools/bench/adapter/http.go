package adapter

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/manykv/manykv/kv"
)

// HTTP is a bucket of manykv's HTTP API.
type HTTP struct {
	Client *http.Client
	URL    string // the bucket's URL
}

type httpPair struct {
	Key    string `json:"key"`
	Text   string `json:"value,omitempty"`
	Binary []byte `json:"value_base64"`
}

// GetMany posts to :get-many.
func (s HTTP) GetMany(ctx context.Context, keys []string) ([]*kv.Pair, error) {
	var got []*httpPair
	if err := s.post(ctx, "get-many", keys, &got); err != nil {
		return nil, err
	}
	out := make([]*kv.Pair, len(got))
	for i, p := range got {
		if p != nil {
			out[i] = &kv.Pair{Key: p.Key, Value: append(p.Binary, p.Text...)}
		}
	}
	return out, nil
}

// SetMany posts to :set-many.
func (s HTTP) SetMany(ctx context.Context, pairs []kv.Pair) error {
	body := make([]httpPair, len(pairs))
	for i, p := range pairs {
		body[i] = httpPair{Key: p.Key, Binary: p.Value}
	}
	return s.post(ctx, "set-many", body, new(struct{}))
}

// DeleteMany posts to :delete-many.
func (s HTTP) DeleteMany(ctx context.Context, keys []string) error {
	return s.post(ctx, "delete-many", keys, new(struct{}))
}

func (s HTTP) post(ctx context.Context, op string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, s.URL+":"+op, bytes.NewReader(body))
	if err != nil {
		return err
	}
	response, err := s.Client.Do(request)
	if err != nil {
		return err
	}
	body, err = io.ReadAll(response.Body)
	if err := errors.Join(err, response.Body.Close()); err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %.200s", op, response.Status, body)
	}
	return json.Unmarshal(body, out)
}
