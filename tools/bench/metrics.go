package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
)

// metricSum returns the sum of a metric over manykv's nodes; 0 for other stores.
func (d *deployment) metricSum(ctx context.Context, name string) (sum float64, err error) {
	for _, addr := range d.http {
		value, err := metric(ctx, addr, name)
		if err != nil {
			return 0, err
		}
		sum += value
	}
	return sum, nil
}

// metric returns the sum of a node's series of one metric; 0 if it has none.
func metric(ctx context.Context, addr, name string) (sum float64, err error) {
	text, err := httpGet(ctx, "http://"+addr+"/metrics")
	if err != nil {
		return 0, err
	}
	return metricIn(text, name)
}

// metricIn is metric for the text of a node's metrics.
func metricIn(text, name string) (sum float64, err error) {
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, name+" ") || strings.HasPrefix(line, name+"{") {
			value, err := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' '):]), 64)
			if err != nil {
				return 0, fmt.Errorf("metric %s: %w", name, err)
			}
			sum += value
		}
	}
	return sum, nil
}

func httpGet(ctx context.Context, url string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, response.Status, body)
	}
	return string(body), errors.Join(err, response.Body.Close())
}
