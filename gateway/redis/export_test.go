package redis

import "time"

// SetScriptTime sets how long a script may run.
func (c *Config) SetScriptTime(d time.Duration) { c.scriptTime = d }
