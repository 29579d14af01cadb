// Package durable makes files and directory entries survive a crash of the system.
package durable
