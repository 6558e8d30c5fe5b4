package acts

import (
	"container/list"
	"sync"
)

// lruCache is a least-recently-used cache that is limited by its size in bytes, including the
// overhead of each entry. Callers must not modify the entries that it returns.
type lruCache struct {
	mu    sync.Mutex
	size  int
	limit int
	order *list.List // of *cacheEntry, most recently used first
	items map[string]*list.Element
}

type cacheEntry struct {
	key  string
	body []byte
	err  error // the permanent reason why there is no body
}

// cacheEntryOverhead is the memory in bytes that an entry uses in addition to its key and body: the
// map slot, the list element and the struct.
const cacheEntryOverhead = 256

func (e *cacheEntry) cost() int { return cacheEntryOverhead + len(e.key) + len(e.body) }

func newLRUCache(limit int) *lruCache {
	return &lruCache{limit: limit, order: list.New(), items: map[string]*list.Element{}}
}

func (c *lruCache) get(key string) (*cacheEntry, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.items[key]
	if !ok {
		return nil, false
	}
	c.order.MoveToFront(e)
	return e.Value.(*cacheEntry), true
}

func (c *lruCache) put(key string, body []byte, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := &cacheEntry{key, body, err}
	if _, ok := c.items[key]; ok || e.cost() > c.limit {
		return
	}
	c.items[key] = c.order.PushFront(e)
	for c.size += e.cost(); c.size > c.limit; {
		last := c.order.Remove(c.order.Back()).(*cacheEntry)
		delete(c.items, last.key)
		c.size -= last.cost()
	}
}
