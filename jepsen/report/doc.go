// Package report presents the results of a fault test (Run) as text, JSON, HTML and SVG.
//
// This package is for manykv's own tests, and is not part of its public API.
//
// It promises that a page escapes all text, and that plots do not grow with the number of
// operations. It judges nothing: the checks are complete when they arrive here.
package report
