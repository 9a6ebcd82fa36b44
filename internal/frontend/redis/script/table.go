package script

import "slices"

// A meaning pairs a Script with the known Lua sources whose behavior it implements.
type meaning struct {
	script Script
	texts  []text
}

// A text identifies a client library's script. The hashes were computed from the library's source code.
type text struct {
	sha1   string // the SHA1 of the script as the client sends it
	form   string // the SHA1 of its reduced form
	source string // the library, and the versions that are known to use this script
}

// table lists all known scripts. The functions that it refers to are in ops.go and answers.go.
func table() []meaning {
	return slices.Concat(scriptsThatTake(), scriptsThatExtend(), scriptsThatRead(), scriptsThatFree())
}

func scriptsThatTake() []meaning {
	return []meaning{
		{Script{op: take, answer: either(okay(), null())}, []text{
			{"862f31bf38e9b63ce28d6e9e5143551bb34ef981", "1f4fc8e3e73a399a04d0e02cd3e7ea93dc92c840", "node-redlock 2 and 3"},
			{"fa3d1aaa7e4145457755016a3d5daf72fa7a11bf", "f143193f32e2c154849efd4b02204a6f31f6c9e8", "rueidislock from 1.0.38, with FallbackSETPX"},
		}},
		{Script{op: takeSeconds, answer: either(okay(), null())}, []text{
			{"a08c9c69b7c07ae2485190873b90d128a23e502d", "01b05c6bf89c7d7be88a5abac8291672d3648b37", "Laravel 11.39 to 13, Cache::add"},
		}},
		{Script{op: takeUntil, answer: either(okay(), null())}, []text{
			{"3875d208d9e377969d2022550302cc83ad17b584", "d71c7dc6c03a3abc70a35ef21530649ed1ccd9a8", "rueidislock from 1.0.38"},
		}},
		{Script{op: takeAll, answer: howMany}, []text{
			{"d01fb69e6ecc8bad3ca9bacba9f4f9e96862313f", "d6e2365e14810ba12da316aba6ee25bd959148fc", "node-redlock 4.0"},
			{"e5a322e2634ef59a516e8ea150cb085afafee684", "937dd48e40cb57e1c066b2aa7fc7417fc025dba8", "node-redlock 4.1 and 4.2"},
			{"96da70f7716f27d278a5218544df37fd8b0a5e4c", "937dd48e40cb57e1c066b2aa7fc7417fc025dba8", "node-redlock 5, @sesamecare-oss/redlock 1.2"},
		}},
		{Script{op: takeAll, answer: howMany, selects: true}, []text{
			{"1b77b94aa78451d55dfa97e18819bfbfc596cb5b", "b20036d877ebb3c5a020e2213b072116062fd9f8", "@sesamecare-oss/redlock 1.3 and 1.4"},
		}},
		{Script{op: takeOrRenew, answer: howMany}, []text{
			{"b6b55c439e02c6f52ffb8be7ec8c0d0ac816ea79", "884eaf08653b1fa2fb874d3e1884a801ab2b37a5", "redsync 4.12 to 4.18, WithSetNXOnExtend"},
			{"15c8f9866a66624fdde522d8ee86a463c6a7b821", "56f27e090c353dc65a7eac357cfe66960b8b0de2", "redis-semaphore 4.1 and 5.0"},
		}},
		{Script{op: takeOrRenew, answer: either(integer(1), null())}, []text{
			{"8426c8df41c64d8177dce3ecbbe9146ef3759cd2", "28597be6e2f5f743cb6f2a8701478b31870e0f13", "Spring Integration 5.0 to 5.5.12"},
			{"6d2bc6d16248df19e144841297222544e3c7800a", "28597be6e2f5f743cb6f2a8701478b31870e0f13", "Spring Integration 5.5.13 to 6.0"},
			{"175897a4e379e99e79a54937be09226f76cdcfe5", "28597be6e2f5f743cb6f2a8701478b31870e0f13", "Spring Integration 6.1 to 7.1"},
		}},
		{Script{op: takeOrRenew, answer: either(integer(1), integer(-1))}, []text{
			{"9f614a785a5f9ae8c6396c6b4bf94d2087342603", "859cd409c8ed757eebb15cbaa5deb67096eb01ad", "RedLock.net 2.2 and 2.3"},
			{"3e7c6bf3e080bb97a92e77362149c26252b98212", "859cd409c8ed757eebb15cbaa5deb67096eb01ad", "the same, built on Windows"},
		}},
		{Script{op: takeOrRenew, answer: bulkIfRenewed}, []text{
			{"dbecad63894903ddf755d05d73a3eb7432ef75c0", "d307d805af8378aafa88e9e56085383abce7d473", "go-zero 1.3.2 to 1.9"},
		}},
		{Script{op: takeIfAskedOrRenew, answer: either(okay(), null())}, []text{
			{"a90bf4be8a6e440e3cc24540eb2f9ff1e16fbcc3", "404d15a7d095ce807ae8329678ecea3a4affe633", "redlock-rb 0.2 to 1.2.1"},
			{"ceb2b2062e40c51a2b3963fd078bc71f11bdc65c", "404d15a7d095ce807ae8329678ecea3a4affe633", "redlock-rb 1.2.2 to 2.0"},
		}},
		{Script{op: takeOrReplace, answer: either(okay(), null())}, []text{
			{"80a1b5f2cfccec3b7119ba7721d2127682b691a7", "fa6cfcae65877587af4355a9d94b8aee5047988d", "bsm/redislock 0.9.4"},
		}},
		{Script{op: takeAllOrReplace, answer: either(okay(), null())}, []text{
			{"eb0c00d98f6f33b4262419a509002884540f30be", "3c6f2b2768b9e25a32a5f03d59223d3eefbca1da", "bsm/redislock 0.10"},
		}},
	}
}

func scriptsThatExtend() []meaning {
	return []meaning{
		{Script{op: extend, answer: howMany}, []text{
			{"1cac51482acf5858da00f6d685d68f886cd6b6b2", "bc10c20dbb361e6797e61afa72a749d09d61afac", "redis-py 3.1 to 8.1"},
			{"d75bb8b5bd13532ddedd17762e772346e39b321e", "3f7a7ee4aa716cdda1bf85ea6cda675ac05eabc5", "redsync 4.0 to 4.18"},
			{"a7aba3bc5d6e99b3003da8b9d80a63b9f4092ecf", "dc8ad6110baa7f60ed379b4db40a165d3c7e1ae1", "bsm/redislock 0.5 to 0.9, node-redlock 2 and 3"},
			{"67256370c2d1c87e2250898075542b1a7fa5b917", "dc8ad6110baa7f60ed379b4db40a165d3c7e1ae1", "ShedLock 6.7 to 7.9"},
			{"e95849a1757fe494b3c802dc09b717d0c074eb21", "082108eb19de4cceb632ff0a5992f93f9c20b37d", "DistributedLock.Redis 1.1.1"},
			{"477a1717ecac4975f048b12a6e701e5d3f75339c", "3f7a7ee4aa716cdda1bf85ea6cda675ac05eabc5", "redlock-universal 0.6"},
			{"e218d686a8f90368e5cd45074f06ce766cad9987", "3f7a7ee4aa716cdda1bf85ea6cda675ac05eabc5", "redlock-universal 0.7 and 0.8"},
			{"594683e49a64ebaf975caf5f8079a1d097c438f1", "08102a3e3d7ec0f3b4b31f53a48232fcf84ad9c5", "redis-semaphore 5.8"},
			{"ba015a80261b616e7a62d35df0b8e3edbe6c9414", "dc8ad6110baa7f60ed379b4db40a165d3c7e1ae1", "pottery 2 and 3"},
		}},
		{Script{op: extend, answer: either(integer(1), null())}, []text{
			{"879e0f7b8d83c3266d4e996627438c05dbda0b89", "56c487b6f218d999cbec41c1843058ab6804fc24", "Spring Integration 6.4 to 7.1"},
		}},
		{Script{op: extendUntil, answer: howMany}, []text{
			{"8c2dd3ce05f3aace5fa1002a403139a7fbab3226", "7989f129d89a12fae17e23a7b59056ea113bc8c5", "rueidislock 1.0.0 to 1.0.37"},
			{"852ba6ec6104340ced36643283c856d4698569e4", "197c5306868e1e7d462858408848eedd8ecd38fe", "rueidislock from 1.0.38"},
		}},
		{Script{op: extendIfTTL, answer: howMany}, []text{
			{"411b7c153e0ab3ba59d6d1e36cc7858ebd76f2c5", "f4033dcbc3d07c89a0b3000f277a5745c5e2953e", "RedBeat 2.1.1 to 2.4"},
		}},
		{Script{op: extendAll, answer: either(okay(), null())}, []text{
			{"5a22d7e8431313862816d4416b5e46dd70fc340d", "bda0bb3fe01e11403971112c4bd847e246b9b367", "bsm/redislock 0.10"},
		}},
		{Script{op: extendKeyInArgument, answer: howMany}, []text{
			{"6294299faa74c6d411ac7d0da9416eef4a07d268", "1ad47f60d04827e652e05357546e910cb7faf1ca", "DistributedLock.Redis 1.0.1 to 1.1.0"},
		}},
		{Script{op: extendSecondsOrPersist, answer: howMany}, []text{
			{"d5f94f1848f0c54fff99d99dbc4d54184a157c02", "f619cc7fd7260da97c40f6be7792523ea6483901", "Laravel 12.63 and 13"},
		}},
		{Script{op: addTime, answer: howMany}, []text{
			{"4a484ac024e9b025224cd9f8e1d59dbf3c15d00d", "b6eed53a8076d4003c5cdfcaf8ff9abe5c40d13b", "redis-py 3.0 to 3.4"},
		}},
		{Script{op: addTimeOrExtend, answer: howMany}, []text{
			{"a4e8783852e6b949f9ef3a97212805108459a890", "5871f796fa0e62b43e7ef2f811aa4102e541f62f", "redis-py 3.5 to 8.1"},
		}},
		{Script{op: addTimeOrExtendOrKeep, answer: howMany}, []text{
			{"f335028e570b0f7f958d558097d9857b8dd9b09b", "107a3392764a5a3ca092533518f24e3a8cc87391", "redis-py 8.2"},
		}},
		{Script{op: extendOrKeep, answer: howMany}, []text{
			{"86adac77e1e4eac7090cbbe12386ad98a2b4124c", "3032e17f107f25a85604383542904f750791b9f3", "redis-py 8.2"},
		}},
		{Script{op: renew, answer: howMany}, []text{
			{"17a49af0c4b1a9034503fa84f3570f5ca76c4cbf", "f802b5031e92f77814b2b1d92a736e50882407f3", "rslock 0.6 and 0.7"},
		}},
		{Script{op: renewAll, answer: howMany}, []text{
			{"acaf90b4697bb48bb5f603e9e613a54df7536c70", "722e92edb95721cee99cf6d03d39688c9874d4dd", "node-redlock 4.0"},
			{"1d48b4c6fea2cdadc46b3346de5c2eaf121c7bb3", "710a658c93080339b9375b641f41e1e87e256b7c", "node-redlock 4.1"},
			{"ce46f80993d5dac20dd066eb301a4e37994bdbed", "710a658c93080339b9375b641f41e1e87e256b7c", "node-redlock 4.2"},
			{"aed6f382e410db8ba7926d4e5e9aab410bf2a78a", "710a658c93080339b9375b641f41e1e87e256b7c", "node-redlock 5, @sesamecare-oss/redlock 1.2"},
		}},
		{Script{op: renewAll, answer: howMany, selects: true}, []text{
			{"820e9778d2b6733e9ed771e4be90ae73a95a6f3b", "156f00b3bfe8413a52220ec28dc28962fe23b644", "@sesamecare-oss/redlock 1.3 and 1.4"},
		}},
	}
}

func scriptsThatRead() []meaning {
	return []meaning{
		{Script{op: read, answer: pttlOrMinusThree}, []text{
			{"6484da7d58920897fdc22b7f9afd1a3d47524ea8", "30cd4ff7ff9dea263f0fc63566fdf123fef27591", "bsm/redislock 0.5 to 0.9"},
		}},
		{Script{op: read, answer: shortestTTL(integer(0))}, []text{
			{"f5f7bd3a3aa4a63c507c1155c5ea1219b350d992", "64edf1fdd97fb1f4fed36f514d942511f03f8e24", "pottery 2 and 3"},
		}},
		{Script{op: readAll, answer: shortestTTL(null())}, []text{
			{"66e1084c2d842a7e8c271925aae90219fac4e129", "b4c43d742014ca788fcc0be774b0419595ab689f", "bsm/redislock 0.10"},
		}},
		{Script{op: reveal, answer: valueAndPTTL(array(null(), integer(-2)))}, []text{
			{"cd1ae9bb543136ebc0a80a277cd59a7cec83b296", "8241bcadb9353e0c75a10bc6fa97b8c276790713", "redlock-rb 1.2.1"},
			{"78d2ca48a6dc9ef6892059792a3a0c5237733d64", "8241bcadb9353e0c75a10bc6fa97b8c276790713", "redlock-rb 1.2.2 to 2.0"},
		}},
		{Script{op: reveal, answer: valueAndPTTL(null())}, []text{
			{"994908155dadb1bed08a5af6dee7fedf956c4826", "05c25084e98e70845faaebb16f3bf552ad096f64", "redlock-universal 0.7 and 0.8"},
		}},
	}
}

func scriptsThatFree() []meaning {
	return []meaning{
		{Script{op: free, answer: howMany}, []text{
			{"647c65a442733a1aa440f99908d249d13b4d6c4a", "8f4d42e76cbb4fad0f45e575441b8a269ebc173c", "the documentation of Redis, Laravel 5.8 to 13"},
			{"bd75051e9049411d4a96c0df196ac2667d38f481", "8f4d42e76cbb4fad0f45e575441b8a269ebc173c", "the documentation of Redis for SET"},
			{"c3f8721cbb97f72bc19e972846bd7aaf91901658", "0512ef790688ef99350e82589a50240fb7e982a0", "redis-py 3.0 to 8.2"},
			{"00583931c4e4d483f6233879c133c71ed5393f9d", "14e396436945a8ca7627dafa2bdf6d2f70fac93b", "redsync 4.0 to 4.11"},
			{"cf0e94b2e9ffc7e04395cf88f7583fc309985910", "8f4d42e76cbb4fad0f45e575441b8a269ebc173c", "bsm/redislock 0.5 to 0.9, node-redlock 2 and 3"},
			{"963db4d9f0ccfdb859098be0b29f8b41dc02ed97", "8f4d42e76cbb4fad0f45e575441b8a269ebc173c", "redlock-rb 0.0.4 to 1.2.1"},
			{"8e4905cee18e7c3188d10f2b8b170e403baed34f", "8f4d42e76cbb4fad0f45e575441b8a269ebc173c", "redlock-rb 1.2.2 to 2.0"},
			{"194f3902b2dd08557818d09fc2e7682d91480e53", "8f4d42e76cbb4fad0f45e575441b8a269ebc173c", "ShedLock 6.7 to 7.9"},
			{"18b2a577dbe847b16bebde190d69a1613d68e60e", "8f4d42e76cbb4fad0f45e575441b8a269ebc173c", "RedLock.net 2.2 and 2.3"},
			{"cb0427378f700ddb2f0e9394dbb0a40bd6dba04a", "8f4d42e76cbb4fad0f45e575441b8a269ebc173c", "the same, built on Windows"},
			{"2e47b373b4dbd63ee966d2eb9fe24ed6a138ad4e", "005a2d211705dc7b1866ada631b98666fb00dcdc", "DistributedLock.Redis 1.1.1"},
			{"7726c7be95e2a0ed082ec1da1e26b562f5c8903f", "14e396436945a8ca7627dafa2bdf6d2f70fac93b", "rueidislock 1.0.0 to 1.0.37"},
			{"9eb62214c9af87ae5f9a9f12bb4520281c0d2ae1", "2eb7e925919e2cf80a97ac36d44b45341df96ba4", "rueidislock from 1.0.38"},
			{"214e1c161eb5177cc543a91292524c54fdee69a5", "14e396436945a8ca7627dafa2bdf6d2f70fac93b", "redlock-universal 0.6"},
			{"fd83166fb3d7235e3ace652b700c9e217c1adc1f", "14e396436945a8ca7627dafa2bdf6d2f70fac93b", "redlock-universal 0.7 and 0.8"},
			{"7157921a7cc7cfba979acf6d63f073151df17d12", "8f651f42beb253f6a7296876d81f32521f8f6705", "redis-semaphore 4.1 to 5.8"},
			{"a3c474d56e072c9dde09ba0b8a0018a026cdff7f", "8f4d42e76cbb4fad0f45e575441b8a269ebc173c", "php-lock/lock 2"},
			{"d220654d7721ae520b15ed0e24a4cc97024efa08", "8f4d42e76cbb4fad0f45e575441b8a269ebc173c", "php-lock/lock 3"},
			{"e04ea1352c46ae16a15753d4960bee821bf3b3fa", "14e396436945a8ca7627dafa2bdf6d2f70fac93b", "go-zero 1.3 to 1.9"},
			{"4e92fdc63815b3a0a2dd1c1df3694de73607c88d", "8f4d42e76cbb4fad0f45e575441b8a269ebc173c", "redlock-py"},
			{"a4aada0b36710970eedaaaeec4a6b7d8c78c4f80", "8f4d42e76cbb4fad0f45e575441b8a269ebc173c", "pottery 2 and 3"},
			{"daf86bbf8740dd3ca86733367a016364b2110627", "14e396436945a8ca7627dafa2bdf6d2f70fac93b", "rslock 0.6 and 0.7"},
		}},
		{Script{op: free, answer: minusOneIfAbsent}, []text{
			{"e950836ed1e694540c503ef9972b8de518044d3b", "9ca4bf90ba160fe5f9a8167d404863c5b510c78e", "redsync 4.12 to 4.18"},
		}},
		{Script{op: free, answer: either(integer(1), null())}, []text{
			{"f0f9038aa2b6d6c3436c72d147573ea2a58f0ef2", "72ea610f08e50a9aef61c77713b9162c30627ee8", "Spring Integration 6.0.7 to 7.1"},
			{"356d97191f2b63031781ccc0e8e82f02e1995a90", "4023fe25e208ad2a63b9398df176251c4e330482", "Spring Integration 6.0.7 to 6.5, without UNLINK"},
		}},
		{Script{op: freeKeyInArgument, answer: howMany}, []text{
			{"d0dada9c1dfc9ec23dd124919a35b6e72da5a780", "4be3fad428fb10b617c3cef2a12b9b63e7f1adc8", "DistributedLock.Redis 1.0.1 to 1.1.0"},
		}},
		{Script{op: freeEach, answer: howMany}, []text{
			{"517e7ed95f00c0c4a209c6a7afcc6ab797d30b85", "a9b3e025d02328880e015329a1266686a068a598", "node-redlock 4.0 and 4.1"},
			{"0f0f23b9048b36752b5be114f357ba083449f908", "a9b3e025d02328880e015329a1266686a068a598", "node-redlock 4.2"},
			{"e4612211c9f8f51c257e26e056b0a654b3187242", "a9b3e025d02328880e015329a1266686a068a598", "node-redlock 5, @sesamecare-oss/redlock 1.2"},
		}},
		{Script{op: freeEach, answer: howMany, selects: true}, []text{
			{"df51f6837dcfe303d334e6abea9aeae192bab216", "bdaa3b6fca6b44878d6c0034c2db27fd2397c62e", "@sesamecare-oss/redlock 1.3 and 1.4"},
		}},
		{Script{op: freeAll, answer: either(okay(), null())}, []text{
			{"9470c810040e272ee6c579d8d4331aaf6332a7b1", "53ba2ca17086b2dc3fa8f30cc789c385468a768e", "bsm/redislock 0.10"},
		}},
	}
}

// known indexes the scripts in the table.
var known = newIndex(table()) //nolint:gochecknoglobals // It never changes.

type index struct{ bySHA1, byForm map[string]*Script }

func newIndex(meanings []meaning) index {
	x := index{bySHA1: map[string]*Script{}, byForm: map[string]*Script{}}
	for _, m := range meanings {
		for _, t := range m.texts {
			x.bySHA1[t.sha1], x.byForm[t.form] = &m.script, &m.script
		}
	}
	return x
}
