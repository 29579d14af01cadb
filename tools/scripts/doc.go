// Package scripts has only tests, of the scripts in this directory that make a release.
package scripts
