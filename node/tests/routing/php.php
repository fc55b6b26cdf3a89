<?php
// php.php LIBRARY KIND ADDRESSES: a reader, as readers.py describes it.
// Like a PHP worker, it keeps its client and does one thing at a time.

function predis(array $addresses): array
{
    require_once 'Predis/Autoloader.php';
    Predis\Autoloader::register();
    $client = new Predis\Client(array_map(fn ($address) => "tcp://$address", $addresses), ['cluster' => 'redis']);
    return [
        'strings' => fn ($keys) => [$client->get($keys[0])],
        'hashes' => fn ($keys) => array_values($client->hgetall($keys[0])),
        'pipelines' => fn ($keys) => $client->pipeline(fn ($pipeline) => array_map(fn ($key) => $pipeline->get($key), $keys)),
    ];
}

function phpredis(array $addresses): array
{
    $client = new RedisCluster(null, $addresses);
    return [
        'strings' => fn ($keys) => [$client->get($keys[0])],
        'hashes' => fn ($keys) => array_values($client->hGetAll($keys[0]) ?: []),
        // Its cluster client has no pipelines. Applications use MULTI in their place.
        'pipelines' => function ($keys) use ($client) {
            try {
                return array_reduce($keys, fn ($batch, $key) => $batch->get($key), $client->multi())->exec() ?: [];
            } finally {
                if ($client->getMode() === Redis::MULTI) {
                    $client->discard();
                }
            }
        },
    ];
}

[, $library, $kind, $addresses] = $argv;
$read = $library(explode(',', $addresses))[$kind];
echo "connected\n";
while ($line = fgets(STDIN)) {
    $keys = explode(' ', trim($line));
    $number = array_shift($keys);
    try {
        $text = implode(' ', $read($keys));
    } catch (Throwable $error) {
        $text = strtr($error->getMessage(), "\n", ' ');
    }
    echo "$number $text\n";
}
