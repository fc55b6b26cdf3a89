-- One transaction of changes across slots to the ARGV[1] keys of fill.lua. Most of them show if they are lost or repeated.
local turn = redis.call('INCR', 'turns')
math.randomseed(turn)
local kinds = {hash = 0, list = 1, set = 2, zset = 3, sketch = 4, counter = 5, text = 6, stream = 7}
local function fill(word)
    if word == 'n' then return turn end
    local keys = math.random(2) == 1 and 100 or ARGV[1]
    return 'key:' .. 10 * (math.random(keys / 10) - 1) + (kinds[word] or math.random(0, 9))
end
local lines = {
    'HINCRBY $hash count 1', 'HINCRBYFLOAT $hash sum 0.1', 'HDEL $hash field2', 'HSET $hash field1 $n',
    'HEXPIRE $hash 3000 FIELDS 1 count', 'HPERSIST $hash FIELDS 1 field3',
    'RPUSH $list $n $n', 'LPOP $list', 'RPOPLPUSH $list $list', 'SORT $set ALPHA LIMIT 0 5 STORE $list',
    'SADD $set $n', 'SPOP $set', 'SMOVE $set $set member1', 'SDIFFSTORE $set $set $set',
    'ZINCRBY $zset 0.1 member1', 'ZPOPMIN $zset', 'GEOADD $zset 13.4 52.5 $n', 'ZINTERSTORE $zset 2 $zset $zset',
    'PFADD $sketch $n', 'PFMERGE $sketch $sketch',
    'INCR $counter', 'DECRBY $counter 7', 'SET $counter $n KEEPTTL', 'MSETNX $counter 1 $text 2',
    'APPEND $text $n', 'SETBIT $text 77 1', 'SET $text $n XX EX 3000', 'MSET $text a $text b',
    'RENAME $text $text', 'BITOP XOR $text $text $text',
    'XADD $stream * turn $n', 'XADD $stream MAXLEN ~ 3 * turn $n', 'XTRIM $stream MAXLEN 2',
    'XREADGROUP GROUP group consumer0 COUNT 1 STREAMS $stream >', 'XGROUP DELCONSUMER $stream group consumer0',
    'DEL $any $any', 'EXPIRE $any 4000', 'PERSIST $any', 'MOVE $any 1', 'COPY $any $any DB 2 REPLACE',
}
redis.call('RPUSH', 'journal', turn)
for _ = 1, 20 do
    local words = {}
    for word in lines[math.random(#lines)]:gsub('%$(%a+)', fill):gmatch('%S+') do words[#words + 1] = word end
    -- Some find no key, and old servers lack some.
    redis.pcall(unpack(words))
end
