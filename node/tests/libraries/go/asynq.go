package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hibiken/asynq"
)

type asynqApp struct {
	client    *asynq.Client
	inspector *asynq.Inspector
	// Sets of the IDs of tasks.
	acknowledged, done sync.Map
}

func connectAsynq(mode string, addresses []string) (application, error) {
	shared := newGoRedis(mode, addresses)
	config := asynq.Config{
		TaskCheckInterval:        pause,
		DelayedTaskCheckInterval: 5 * pause,
		RetryDelayFunc:           func(int, error, *asynq.Task) time.Duration { return 0 },
	}
	client := asynq.NewClientFromRedisClient(shared)
	server := asynq.NewServerFromRedisClient(shared, config)
	app := &asynqApp{client: client, inspector: asynq.NewInspectorFromRedisClient(shared)}
	checks := map[string]step{"retry": app.retry, "unique": app.unique, "none-lost": app.noneLost}
	return application{app.request, checks}, server.Start(app)
}

func (app *asynqApp) ProcessTask(ctx context.Context, task *asynq.Task) error {
	if retries, _ := asynq.GetRetryCount(ctx); task.Type() == "fails-once" && retries == 0 {
		return errors.New("the first try")
	}
	id, _ := asynq.GetTaskID(ctx)
	app.done.Store(id, true)
	return nil
}

func (app *asynqApp) isDone(id any) bool {
	_, found := app.done.Load(id)
	return found
}

// run does not wait for ever: if a fault loses the reply that hands a task to the worker, asynq takes over a minute to recover it.
func (app *asynqApp) run(ctx context.Context, kind string) error {
	task, err := app.client.EnqueueContext(ctx, asynq.NewTask(kind, nil))
	if err != nil {
		return err
	}
	app.acknowledged.Store(task.ID, true)
	for deadline := time.Now().Add(5 * time.Second); !app.isDone(task.ID); time.Sleep(pause / 10) {
		if time.Now().After(deadline) {
			return errors.New("the task is late")
		}
	}
	return nil
}

func (app *asynqApp) request(ctx context.Context, _ string) error {
	return app.run(ctx, "plain")
}

func (app *asynqApp) retry(ctx context.Context, _ string) error {
	return app.run(ctx, "fails-once")
}

func (app *asynqApp) unique(ctx context.Context, key string) error {
	task := asynq.NewTask(key, nil, asynq.Unique(time.Hour), asynq.ProcessIn(time.Hour))
	if _, err := app.client.EnqueueContext(ctx, task); err != nil {
		return err
	}
	if _, err := app.client.EnqueueContext(ctx, task); !errors.Is(err, asynq.ErrDuplicateTask) {
		return expect("a refusal", "a second task", err)
	}
	return nil
}

// noneLost finds each acknowledged task done, or still stored.
func (app *asynqApp) noneLost(context.Context, string) error {
	for id := range app.acknowledged.Range {
		if app.isDone(id) {
			continue
		}
		switch _, err := app.inspector.GetTaskInfo("default", id.(string)); {
		case err == nil || app.isDone(id):
		case errors.Is(err, asynq.ErrTaskNotFound):
			return fmt.Errorf("%w: task %s is lost", errWrong, id)
		default:
			return err
		}
	}
	return nil
}
