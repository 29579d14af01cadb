// Package redisname has the default names of the buckets that hold Redis databases. The gateway serves these
// buckets, and the controller gives them one slot.
package redisname

import "strconv"

// Databases is how many databases have a default bucket. Redis has as many.
const Databases = 16

// Bucket returns the default bucket of a database.
func Bucket(db int) string {
	if db == 0 {
		return "redis"
	}
	return "redis-" + strconv.Itoa(db)
}

// Database returns the database that has a bucket by default, or -1.
func Database(bucket string) int {
	for db := range Databases {
		if Bucket(db) == bucket {
			return db
		}
	}
	return -1
}
