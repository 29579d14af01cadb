package httpapi

import (
	"net/http"
	"reflect"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
)

// Requests are dispatched by a table of our own. http.ServeMux redirects paths such as a//b and ../x, which are valid
// keys here. The table is also the source of the OpenAPI document. Libraries that combine both read each body
// completely before a handler could check the memory budget.

// operation is a method at a path.
type operation struct {
	id      string
	summary string
	role    kv.Role // the role that the client needs for the bucket; 0: run checks access itself
	action  string  // its name in the audit trail; empty: it is not audited
	public  bool
	hidden  bool         // is only for the console, so the OpenAPI document omits it
	long    bool         // has no overall time limit
	perKey  bool         // is a write with a result for each key
	deletes bool         // only deletes, so a TTL has nothing to apply to
	params  []*parameter // the query parameters and headers that it obeys; options.go refuses others
	body    any          // a value of the JSON body's type; []byte: raw bytes; nil: at most an object of the query parameters
	answers []answer
	run     func(c *request) error
	// switches is set if the operation gives a bucket another name. It returns what the client asks for.
	switches func(c *request) wire.BucketRequest
}

// answer describes a response to a successful operation.
type answer struct {
	status  int
	says    string
	body    any // as in operation
	headers []*parameter
}

// parameter is a query parameter or a header, of a request or a response.
type parameter struct {
	name     string
	header   bool
	required bool
	says     string
	kind     reflect.Kind
	enum     []any
}

var (
	readLevel = &parameter{name: "read", kind: reflect.String, enum: []any{"linearizable", "leader", "lease", "stale"},
		says: "The consistency level."}
	details      = &parameter{name: "details", kind: reflect.Bool, says: "Also return versions and remaining TTLs."}
	partialAfter = &parameter{name: "partial_after", kind: reflect.Float64,
		says: "Wait at most this many seconds in all, and mark the keys that could not be read as unread. By default, such a key fails the request."}
	ignoreVersions = &parameter{name: "ignore_versions", kind: reflect.Bool,
		says: "Ignore the versions of the pairs in the body, for example because they come from another bucket."}
	ttl     = &parameter{name: "Manykv-TTL", header: true, kind: reflect.Float64, says: "The seconds until the pair expires, if it does."}
	aged    = &parameter{name: "Manykv-Age", header: true, kind: reflect.String, says: "For stale reads: the maximum age of the data in seconds, or unknown."}
	typed   = &parameter{name: typeHeader, header: true, kind: reflect.String, enum: []any{"hash"}, says: "Only for a hash, whose value is a RESP array of names and values."}
	version = &parameter{name: "ETag", header: true, kind: reflect.String, says: "The version of the value, which is never reused for another value of the key while its bucket exists."}
	ifMatch = &parameter{name: "If-Match", header: true, kind: reflect.String,
		says: "Change the key only if it has one of these versions; * stands for any. Otherwise the status is 412."}
	ifNone = &parameter{name: "If-None-Match", header: true, kind: reflect.String,
		says: "Change the key only if it has none of these versions; with *: only if it does not exist. Otherwise the status is 412."}
	ifAbsent = &parameter{name: "If-None-Match", header: true, kind: reflect.String, enum: []any{"*"},
		says: "Only create: leave existing keys, or an existing bucket, unchanged. If there are any, the status is 412."}
	ifExists = &parameter{name: "If-Match", header: true, kind: reflect.String, enum: []any{"*"},
		says: "The bucket must exist, as it must without this header. Otherwise the status is 404."}
	idempotent = &parameter{name: idempotencyHeader, header: true, kind: reflect.String,
		says: "A unique text, such as a UUID. For an hour, repetitions of the request are applied once and get the first response."}
	named = &parameter{name: keyParameter, kind: reflect.String,
		says: `The key, if there is none in the path. Many programs remove the keys "." and ".." from paths, and the empty key can only be changed with it.`}
	prefix    = &parameter{name: "prefix", kind: reflect.String, says: "Only keys that begin with this."}
	fromKey   = &parameter{name: "from", kind: reflect.String, says: "Only this key and larger ones, compared as bytes. The bucket must be ordered."}
	toKey     = &parameter{name: "to", kind: reflect.String, says: "Only keys smaller than this one, unless it is empty. The bucket must be ordered."}
	withOrder = &parameter{name: "ordered", kind: reflect.Bool, says: "Keep an index of the keys in byte order, for ranges and fast searches by prefix."}
	withSizes = &parameter{name: "sizes", kind: reflect.Bool, says: "Also return keys, bytes and quota."}
	hashTags  = &parameter{name: "hash_tags", kind: reflect.Bool, says: "Allow atomic changes of keys with the same text in braces."}
	oneSlot   = &parameter{name: "one_slot", kind: reflect.Bool,
		says: "Allow atomic changes of any keys. The bucket must fit on one node. This is the default for a name that the Redis port serves."}
	spread     = &parameter{name: "spread", kind: reflect.Bool, says: "Spread a Redis database over all shards, with hash tags, instead of giving it one slot."}
	unlessSame = &parameter{name: "If-None-Match", header: true, kind: reflect.String,
		says: "Versions. If the key has one of them, the status is 304 and the value is not sent."}
	ifSame = &parameter{name: "If-Match", header: true, kind: reflect.String,
		says: "Versions. If the key has none of them, the status is 412 and the value is not sent."}
)

// table has the operations by path and method.
var table = map[string]map[string]*operation{
	keyPath: {
		http.MethodGet: {
			id: "get", summary: "Returns the value of a key.", role: kv.RoleRead, run: get, params: []*parameter{named, readLevel, ifSame, unlessSame},
			answers: []answer{
				{status: http.StatusOK, says: "The value.", body: []byte{}, headers: []*parameter{version, ttl, typed, aged}},
				{status: http.StatusNotModified, says: "The value has the version that the client knows."},
			},
		},
		http.MethodPut: {
			id: "set", summary: "Sets the value of a key.", role: kv.RoleWrite, run: put, params: []*parameter{named, ttl, ifMatch, ifNone, idempotent}, body: []byte{},
			answers: []answer{{status: http.StatusNoContent, says: "The value is set.", headers: []*parameter{version}}},
		},
		http.MethodDelete: {
			id: "delete", summary: "Deletes a key, if it exists.", role: kv.RoleWrite, run: remove, deletes: true, params: []*parameter{named, ifMatch, ifNone, idempotent},
			answers: []answer{{status: http.StatusNoContent, says: "The key no longer exists."}},
		},
	},
	bucketPath + ":get-many": {
		http.MethodPost: {
			id: "getMany", summary: "Returns the values of many keys, in the same order.", role: kv.RoleRead, run: getMany, long: true,
			params: []*parameter{readLevel, details, partialAfter}, body: []string{},
			answers: []answer{{status: http.StatusOK, says: "The pairs; null for a missing key.", body: []*Found{}, headers: []*parameter{aged}}},
		},
	},
	bucketPath + ":preview": {
		http.MethodPost: {
			id: "preview", summary: "Returns the size, TTL and beginning of the values of many keys, in the same order.", role: kv.RoleRead, run: preview, long: true,
			params: []*parameter{readLevel}, body: []string{},
			answers: []answer{{status: http.StatusOK, says: "The previews; null for a missing key.", body: []*Preview{}, headers: []*parameter{aged}}},
		},
	},
	bucketPath + ":parse": {
		http.MethodPost: {id: "parse", hidden: true, role: kv.RoleRead, run: parseBatch, long: true, params: []*parameter{asPairs}, body: []string{}},
	},
	bucketPath + ":set-many": {
		http.MethodPost: {
			id: "setMany", summary: "Sets many keys, not atomically.", role: kv.RoleWrite, run: setMany, long: true,
			params: []*parameter{ignoreVersions, ttl, ifAbsent, idempotent}, body: []Pair{},
			answers: []answer{{status: http.StatusOK, says: "All are set.", body: Written{}}},
		},
	},
	bucketPath + ":delete-many": {
		http.MethodPost: {
			id: "deleteMany", summary: "Deletes many keys, not atomically.", role: kv.RoleWrite, run: deleteMany, deletes: true,
			params: []*parameter{ignoreVersions, idempotent}, long: true, body: []string{},
			answers: []answer{{status: http.StatusOK, says: "None of the keys exists any longer.", body: Written{}}},
		},
	},
	bucketPath + ":increment": {
		http.MethodPost: {
			id: "increment", summary: "Adds to the number stored in a key. A missing key counts as 0, and only such a key gets the TTL.",
			role: kv.RoleWrite, run: increment, params: []*parameter{ttl, idempotent}, body: Increment{},
			answers: []answer{{status: http.StatusOK, says: "The sum.", body: Sum{}}},
		},
	},
	bucketPath + ":increment-many": {
		http.MethodPost: {
			id: "incrementMany", summary: "Adds to many numbers, each on its own. A missing key counts as 0, and only such a key gets the TTL.",
			role: kv.RoleWrite, run: incrementMany, long: true, perKey: true, params: []*parameter{ttl, idempotent}, body: []Increment{},
			answers: []answer{{status: http.StatusOK, says: "The sum or error of each increment.", body: Results{}}},
		},
	},
	bucketPath + ":compare-and-swap-many": {
		http.MethodPost: {
			id: "compareAndSwapMany", summary: "Sets each key that has the expected version. A conflict affects no other key.",
			role: kv.RoleWrite, run: compareAndSwapMany, long: true, perKey: true, params: []*parameter{ttl, idempotent}, body: []Swap{},
			answers: []answer{{status: http.StatusOK, says: "The new version or conflict of each swap.", body: Results{}}},
		},
	},
	bucketPath + ":change": {
		http.MethodPost: {
			id: "change", summary: "Applies several changes atomically. If a key has another version, nothing changes and the status is 412. The keys must share a slot. " +
				"The header Manykv-TTL applies to values without ttl or keep_ttl.",
			role: kv.RoleWrite, run: change, params: []*parameter{ttl, idempotent}, body: []Change{},
			answers: []answer{{status: http.StatusOK, says: "All changes were applied.", body: Changed{}}},
		},
	},
	keysPath: {
		http.MethodGet: {
			id: "listKeys", summary: "Returns a page of keys, in byte order if the bucket is ordered. " +
				"Otherwise, a page may have fewer keys than the limit, even none, although more pages follow.",
			role: kv.RoleRead, run: restarting(listKeys), long: true, params: []*parameter{
				prefix, fromKey, toKey, {name: "cursor", kind: reflect.String, says: "The field next of the previous page."},
				{name: "limit", kind: reflect.Int, says: "About how many keys to return at most: 1 to 1000, the default."}, readLevel,
			},
			answers: []answer{{status: http.StatusOK, says: "The keys.", body: Keys{}, headers: []*parameter{aged}}},
		},
	},
	bucketPath + ":count": {
		http.MethodGet: {
			id: "count", summary: "Returns the number of keys.", role: kv.RoleRead, run: restarting(count), long: true, params: []*parameter{prefix, fromKey, toKey, readLevel},
			answers: []answer{{status: http.StatusOK, says: "The number.", body: Count{}, headers: []*parameter{aged}}},
		},
	},
	eventsPath: {
		http.MethodGet: {
			id: "watch", summary: "Streams changes as they happen.", role: kv.RoleRead, run: events, long: true, params: []*parameter{
				prefix, {name: "present", kind: reflect.Bool, says: "Begin with the existing pairs."},
				{name: "read", kind: reflect.String, enum: []any{"linearizable", "leader"},
					says: "The consistency level at which the existing pairs are read."},
				{name: "keys_only", kind: reflect.Bool, says: "Leave out values, versions and TTLs."},
				{name: "progress", kind: reflect.Bool, says: "Send progress events, which have a current id, while there are no changes."},
				{name: "from", kind: reflect.String, says: "Resume after the event with this id, as with the header Last-Event-ID."},
				{name: "Last-Event-ID", header: true, kind: reflect.String, says: "Resume after the event with this id."},
			},
			answers: []answer{{status: http.StatusOK, says: "Events until the client disconnects.", body: stream("Server-sent events: start, set, delete, reset, ready, progress and end, each with a JSON object.")}},
		},
	},
	bucketsDir: {
		http.MethodGet: {
			id: "listBuckets", summary: "Returns the names of the buckets that the client may read.", run: listBuckets, params: []*parameter{
				withSizes,
				{name: "sort", kind: reflect.String, enum: []any{"name", "keys", "bytes"}, says: "The order. keys and bytes put the largest first, and imply sizes."},
			},
			answers: []answer{{status: http.StatusOK, says: "The buckets, sorted.", body: Buckets{}}},
		},
	},
	root + "top": {
		http.MethodGet: {
			id: "top", summary: "Returns the busiest buckets, users and keys, and the largest values, in the buckets that the client may read.", run: top,
			params: []*parameter{
				{name: "bucket", kind: reflect.String, says: "Only this bucket."},
				{name: "limit", kind: reflect.Int, says: "The maximum length of each list: 1 to 1000; default 10."},
			},
			answers: []answer{{status: http.StatusOK, says: "Estimates from a sample of the last few seconds.", body: kv.Top{}}},
		},
	},
	bucketPath: {
		http.MethodGet: {
			id: "showBucket", summary: "Returns the properties of a bucket.", role: kv.RoleRead, run: showBucket, params: []*parameter{withSizes},
			answers: []answer{{status: http.StatusOK, says: "The bucket.", body: Bucket{}}},
		},
		http.MethodPut: {
			id: "createBucket", summary: "Creates a bucket, unless it exists.", role: kv.RoleAdmin, action: "bucket create", run: createBucket,
			params:  []*parameter{hashTags, oneSlot, spread, withOrder, ifAbsent, idempotent},
			answers: []answer{{status: http.StatusCreated, says: "The bucket is created."}, {status: http.StatusNoContent, says: "The bucket existed already."}},
		},
		http.MethodPatch: {
			id: "changeBucket", summary: "Changes whether a bucket is ordered, or its quota.", role: kv.RoleAdmin, action: "bucket set", run: changeBucket,
			params: []*parameter{withOrder, ifExists, idempotent, {name: "quota", kind: reflect.String,
				says: "The size from which writes that add data are refused, such as 1000000 or 10GiB; 0 removes it. Only for admins of all buckets."}},
			answers: []answer{{status: http.StatusNoContent, says: "The options are set. The nodes build or remove the index in the background."}},
		},
		http.MethodDelete: {
			id: "deleteBucket", summary: "Deletes a bucket with all its keys.", role: kv.RoleAdmin, action: "bucket delete", run: deleteBucket, deletes: true,
			params:  []*parameter{ifExists, idempotent},
			answers: []answer{{status: http.StatusNoContent, says: "The bucket is deleted."}},
		},
	},
	bucketPath + ":replace": {
		http.MethodPost: {
			id: "replaceBucket", summary: "Gives a bucket the contents of another one, whose name becomes free. Writes to the old contents do not carry over.",
			role: kv.RoleAdmin, action: "bucket replace", run: replaceBucket, switches: replacement, params: []*parameter{
				{name: "with", required: true, kind: reflect.String, says: "The bucket that has the new contents."},
				{name: "keep_as", kind: reflect.String, says: "A name for the old contents, which are otherwise deleted."},
				{name: "allow_empty", kind: reflect.Bool, says: "Accept new contents without any pairs."},
				{name: "min_pairs", kind: reflect.String, says: "The smallest number of new pairs, such as 5000, or a percentage of the old pairs. The default is 90%."},
				idempotent,
			},
			answers: []answer{{status: http.StatusNoContent, says: "The bucket has the new contents."}},
		},
	},
	bucketPath + ":rename": {
		http.MethodPost: {
			id: "renameBucket", summary: "Gives a bucket another name.", role: kv.RoleAdmin, action: "bucket rename", run: renameBucket, switches: renaming,
			params:  []*parameter{{name: "to", required: true, kind: reflect.String, says: "The new name, which must be free."}, ifExists, idempotent},
			answers: []answer{{status: http.StatusNoContent, says: "The bucket has the new name."}},
		},
	},
	root + "openapi.json": {
		http.MethodGet: {
			id: "describe", summary: "Returns this document.", public: true, run: sendDocument,
			answers: []answer{{status: http.StatusOK, says: "An OpenAPI 3.1 document.", body: map[string]any{}}},
		},
	},
}
