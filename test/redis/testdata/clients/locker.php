<?php
// Uses phpredis. clients_programs_test.go describes the arguments, the input and the output.

[, $host, $port, $name, $ttl] = $argv;
$client = null;
$value = '';

while ($line = fgets(STDIN)) {
    try {
        if ($client === null) {
            $client = new Redis();
            $client->connect($host, (int) $port);
        }
        $client->clearLastError();
        $answer = match (trim($line)) {
            'take' => $client->set($name, $value = bin2hex(random_bytes(16)), ['nx', 'px' => (int) $ttl]),
            'token' => $client->rawCommand('COORD.TOKEN', $name, $value),
            'extend' => $client->rawCommand('SET', $name, $value, 'IFEQ', $value, 'PX', $ttl),
            'release' => $client->rawCommand('DELEX', $name, 'IFEQ', $value) === 1,
        };
        if ($client->getLastError() !== null) {
            throw new RedisException($client->getLastError());
        }
    } catch (RedisException $error) {
        $client = null; // phpredis does not connect again after it has failed to.
        $answer = 'error: ' . json_encode($error->getMessage());
    }
    echo $answer === true ? 'yes' : ($answer ?: 'no'), "\n";
}
