package compose

import (
	"strings"
	"testing"
)

func TestImageListsIgnoreRegistryTagAndDigest(t *testing.T) {
	digest := "@sha256:" + strings.Repeat("0", 64)
	for _, image := range []string{"redis", "redis:7-alpine", "valkey/valkey" + digest, "localhost:5000/mirror/library/rabbitmq:4" + digest,
		"mcr.microsoft.com/mssql/server:2022-latest"} {
		if !statefulImages.has(image) {
			t.Errorf("%s is not recognized", image)
		}
	}
	for _, image := range []string{"", "shop/server", "rediscommander/redis-commander", "redis/redisinsight", "shop:redis", "redis:5000/shop", "my-redis"} {
		if statefulImages.has(image) {
			t.Errorf("%s is taken for a stateful image", image)
		}
	}
}
