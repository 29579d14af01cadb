// Package console serves web pages that show the state of a cluster and its pairs, at the address of the HTTP API.
//
// This package is not meant for users: only what the public packages expose of it stays compatible.
//
// It promises:
//   - Only clients that may use the API can see the pages.
//   - The first page works without scripts, and no page needs anything from outside the node.
//   - Names, keys and values are shown as text, never as markup.
//   - Values are shown and stored exactly: the API parses batches, and no script decodes and re-encodes a value as JSON.
//   - The first page loads within seconds, even if most of the cluster is down.
//   - An open page outlives its node: it says what to do, links to the other nodes, and continues when the node is back.
//   - Saving a value never overwrites a newer one that the user has not seen.
//
// Config.Look provides the state of the cluster. Sizes, load and actions are fetched for all users together, and
// filtered by each user's roles. The pages' scripts read and write pairs through the API, with the user's own rights.
package console
