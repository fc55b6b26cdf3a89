<?php
// The cache of Laravel, from clients of different nodes.
require_once 'Illuminate/Cache/autoload.php';
require_once 'Illuminate/Redis/autoload.php';

use Illuminate\Cache\{RateLimiter, RedisStore, Repository};
use Illuminate\Redis\RedisManager;

class LaravelTest extends PHPUnit\Framework\TestCase
{
    private function redis(int $port = 6379): RedisManager
    {
        return new RedisManager(null, 'phpredis', ['default' => ['host' => '127.0.0.1', 'port' => $port, 'database' => 1]]);
    }

    private function cache(int $port = 6379): Repository
    {
        return new Repository(new RedisStore($this->redis($port), 'cache'));
    }

    public function testATagFlushesItsItemsAndNoOthers()
    {
        $cache = $this->cache();
        $cache->tags(['people', 'artists'])->put('john', 'painter', 600);
        $cache->tags(['people', 'authors'])->forever('anne', 'poet');
        $stored = $cache->tags(['people', 'authors'])->taggedItemKey('anne');
        $this->assertSame('poet', $cache->get($stored));
        $cache->tags('authors')->flush();
        $this->assertNull($cache->get($stored));
        $this->assertSame('painter', $cache->tags(['people', 'artists'])->get('john'));
    }

    public function testALockHasOneHolder()
    {
        [$first, $second] = [$this->cache()->lock('lock', 600), $this->cache(6360)->lock('lock', 600)];
        $this->assertSame([true, false, false], [$first->get(), $second->get(), $second->release()]);
        $this->assertSame([true, true], [$first->release(), $second->get()]);
    }

    public function testLimitersCountOverAllNodes()
    {
        $hit = fn ($port) => (new RateLimiter($this->cache($port)))->hit('login', 600);
        $this->assertSame([1, 2, 3], array_map($hit, [6379, 6360, 7379]));
        $throttle = fn ($port) => $this->redis($port)->throttle('job')->allow(2)->every(600)->block(0)
            ->then(fn () => true, fn () => false);
        $this->assertSame([true, true, false], array_map($throttle, [6379, 6360, 7379]));
    }
}
