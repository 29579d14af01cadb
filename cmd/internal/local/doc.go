// Package local runs a cluster on this machine for `manykv up`: one process per node, with
// its own certificates, all in one directory.
//
// An existing cluster restarts with the same data and ports. A lock keeps two programs
// from running the same directory. On Linux the nodes always end with the process that
// started them; elsewhere they outlive it if it is killed.
//
// It does not restart nodes, but reports which one exited and why. The exceptions are faults: those of a
// schedule (Faults), and those that `manykv fault` requests through a socket in the directory (RequestFault).
// They reach only the nodes that this process has started.
package local
