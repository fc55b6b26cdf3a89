<?php
// php.php LIBRARY sentinel: a client of table.py. Like a PHP application, it connects anew after an error.

function predis(array $hosts, string $password): Predis\Client
{
    require_once 'Predis/Autoloader.php';
    Predis\Autoloader::register();
    $sentinels = array_map(fn ($host) => "tcp://$host:26379?timeout=1&read_write_timeout=1", $hosts);
    $parameters = ['password' => $password, 'timeout' => 1, 'read_write_timeout' => 3];
    return new Predis\Client($sentinels, ['replication' => 'sentinel', 'service' => 'mymaster', 'parameters' => $parameters]);
}

function phpredis(array $hosts, string $password): Redis
{
    foreach ($hosts as $host) {
        try {
            [$master, $port] = (new RedisSentinel($host, 26379, 1, null, 0, 1))->getMasterAddrByName('mymaster');
            $client = new Redis();
            $client->connect($master, (int) $port, 1, null, 0, 3);
            $client->auth($password);
            return $client;
        } catch (RedisException) {
            continue;
        }
    }
    throw new RuntimeException('no sentinel names a master');
}

for ($step = 0; ; $step++) {
    $key = getenv('NAME') . ":$step";
    try {
        $client ??= $argv[1](explode(',', getenv('HOSTS')), getenv('PASSWORD'));
        $client->set($key, $step);
        echo $client->get($key) === "$step" ? "ok $step\n" : "another value\n";
    } catch (Exception $error) {
        echo $error->getMessage(), "\n";
        $client = null;
    }
    usleep(100000);
}
