# HTTP/JSON routes, in the format that client generators read. They are kept out of the .proto files.
# The gateway serves them, and docs/api.md describes them.
type: google.api.Service
config_version: 3
http:
  rules:
    - {selector: coord.v1.SessionService.OpenSession, post: "/v1/sessions:open", body: "*"}
    - {selector: coord.v1.SessionService.CloseSession, post: "/v1/sessions:close", body: "*"}
    - {selector: coord.v1.SessionService.Renew, post: "/v1/sessions:renew", body: "*"}
    - {selector: coord.v1.SessionService.RevokeSession, post: "/v1/sessions:revoke", body: "*"}
    - {selector: coord.v1.SessionService.ListSessions, get: "/v1/sessions"}
    - {selector: coord.v1.SessionService.CancelCall, post: "/v1/calls:cancel", body: "*"}

    - {selector: coord.v1.LockService.Lock, post: "/v1/locks:lock", body: "*"}
    - {selector: coord.v1.LockService.Unlock, post: "/v1/locks:unlock", body: "*"}

    - {selector: coord.v1.SemaphoreService.Acquire, post: "/v1/semaphores:acquire", body: "*"}
    - {selector: coord.v1.SemaphoreService.Release, post: "/v1/semaphores:release", body: "*"}
    - {selector: coord.v1.SemaphoreService.Resize, post: "/v1/semaphores:resize", body: "*"}

    - {selector: coord.v1.ElectionService.Campaign, post: "/v1/elections:campaign", body: "*"}
    - {selector: coord.v1.ElectionService.Proclaim, post: "/v1/elections:proclaim", body: "*"}
    - {selector: coord.v1.ElectionService.Resign, post: "/v1/elections:resign", body: "*"}
    - {selector: coord.v1.ElectionService.TransferLeadership, post: "/v1/elections:transfer", body: "*"}
    - {selector: coord.v1.ElectionService.GetLeader, get: "/v1/elections:leader"}

    - {selector: coord.v1.ChannelService.Send, post: "/v1/channels:send", body: "*"}
    - {selector: coord.v1.ChannelService.SendAll, post: "/v1/channels:sendall", body: "*"}
    - {selector: coord.v1.ChannelService.Receive, post: "/v1/channels:receive", body: "*"}
    - {selector: coord.v1.ChannelService.Acknowledge, post: "/v1/channels:acknowledge", body: "*"}
    - {selector: coord.v1.ChannelService.GiveBack, post: "/v1/channels:giveback", body: "*"}
    - {selector: coord.v1.ChannelService.CloseChannel, post: "/v1/channels:close", body: "*"}
    - {selector: coord.v1.ChannelService.ResizeChannel, post: "/v1/channels:resize", body: "*"}
    - {selector: coord.v1.ChannelService.Nack, post: "/v1/channels:nack", body: "*"}
    - {selector: coord.v1.ChannelService.SetRetryPolicy, post: "/v1/channels:setretrypolicy", body: "*"}
    - {selector: coord.v1.ChannelService.Redrive, post: "/v1/channels:redrive", body: "*"}

    - {selector: coord.v1.LimiterService.TakeTokens, post: "/v1/limiters:take", body: "*"}
    - {selector: coord.v1.LimiterService.ReserveTokens, post: "/v1/limiters:reserve", body: "*"}
    - {selector: coord.v1.LimiterService.CancelReservation, post: "/v1/limiters:cancel", body: "*"}
    - {selector: coord.v1.LimiterService.AdjustTokens, post: "/v1/limiters:adjust", body: "*"}
    - {selector: coord.v1.LimiterService.SetLimiter, post: "/v1/limiters:set", body: "*"}

    - {selector: coord.v1.WaitGroupService.Add, post: "/v1/waitgroups:add", body: "*"}
    - {selector: coord.v1.WaitGroupService.Wait, post: "/v1/waitgroups:wait", body: "*"}

    - {selector: coord.v1.OnceService.Begin, post: "/v1/onces:begin", body: "*"}
    - {selector: coord.v1.OnceService.Complete, post: "/v1/onces:complete", body: "*"}
    - {selector: coord.v1.OnceService.Abandon, post: "/v1/onces:abandon", body: "*"}

    - {selector: coord.v1.CondService.AwaitSignal, post: "/v1/conds:await", body: "*"}
    - {selector: coord.v1.CondService.Signal, post: "/v1/conds:signal", body: "*"}
    - {selector: coord.v1.CondService.Broadcast, post: "/v1/conds:broadcast", body: "*"}

    - {selector: coord.v1.MapService.Load, get: "/v1/maps:load"}
    - {selector: coord.v1.MapService.Range, get: "/v1/maps:range"}
    - {selector: coord.v1.MapService.Update, post: "/v1/maps:update", body: "*"}

    - {selector: coord.v1.SelectService.Select, post: "/v1/objects:select", body: "*"}
    - {selector: coord.v1.SelectService.LockAll, post: "/v1/objects:lockall", body: "*"}
    - {selector: coord.v1.ObjectService.DeleteObject, post: "/v1/objects:delete", body: "*"}
    - {selector: coord.v1.ObjectService.RevokeHold, post: "/v1/holds:revoke", body: "*"}

    - {selector: coord.v1.InspectService.ListObjects, get: "/v1/objects"}
    - {selector: coord.v1.InspectService.DescribeObject, get: "/v1/objects:describe"}
    - {selector: coord.v1.InspectService.ExplainObject, get: "/v1/objects:explain"}
    - {selector: coord.v1.InspectService.GetHistory, get: "/v1/objects:history"}
    - {selector: coord.v1.InspectService.GetWaitGraph, get: "/v1/objects:waits"}
    - {selector: coord.v1.InspectService.Watch, get: "/v1/objects:watch"}
    - {selector: coord.v1.InspectService.CheckRight, get: "/v1/rights:check"}

    - {selector: coord.v1.OverviewService.SearchObjects, get: "/v1/overview/objects"}
    - {selector: coord.v1.OverviewService.GetObject, get: "/v1/overview/object"}
    - {selector: coord.v1.OverviewService.SearchSessions, get: "/v1/overview/sessions"}
    - {selector: coord.v1.OverviewService.GetContention, get: "/v1/overview/contention"}
    - {selector: coord.v1.OverviewService.GetActivity, get: "/v1/overview/activity"}
    - {selector: coord.v1.OverviewService.SurveyMembers, get: "/v1/overview/members"}

    - {selector: coord.v1.UsageService.GetUsage, get: "/v1/usage"}
    - {selector: coord.v1.UsageService.DeleteObjects, post: "/v1/objects:deleteall", body: "*"}
    - {selector: coord.v1.UsageService.RevokeSessions, post: "/v1/sessions:revokeall", body: "*"}
    - {selector: coord.v1.UsageService.PurgeChannel, post: "/v1/channels:purge", body: "*"}
    - {selector: coord.v1.UsageService.ListJobs, get: "/v1/jobs"}
    - {selector: coord.v1.UsageService.RemoveJob, post: "/v1/jobs:remove", body: "*"}
    - {selector: coord.v1.UsageService.ListDeadLetters, get: "/v1/deadletters"}
    - {selector: coord.v1.UsageService.RedriveDeadLetter, post: "/v1/deadletters:redrive", body: "*"}

    - {selector: coord.v1.ClusterService.Status, get: "/v1/status"}
    - {selector: coord.v1.ClusterService.AwaitLeader, get: "/v1/leader"}
    - {selector: coord.v1.ClusterService.AddMember, post: "/v1/members:add", body: "*"}
    - {selector: coord.v1.ClusterService.RemoveMember, post: "/v1/members:remove", body: "*"}
    - {selector: coord.v1.ClusterService.TransferLeader, post: "/v1/members:transfer", body: "*"}
    - {selector: coord.v1.ClusterService.FinishUpgrade, post: "/v1/upgrade:finish", body: "*"}
    - {selector: coord.v1.ClusterService.SkipRestoreWait, post: "/v1/snapshots:skipwait", body: "*"}
