// Package cgi serves HTTP with WebAssembly guests.
//
// This package is part of manykv's public API, and stays compatible across releases.
//
// Deprecated: use package web instead.
package cgi

import "github.com/manykv/manykv/wasi/web"

// Config is web.Config.
type Config = web.Config

// Handler is web.Handler.
type Handler = web.Handler

// New is web.New.
func New(cfg Config) (*Handler, error) { return web.New(cfg) }
